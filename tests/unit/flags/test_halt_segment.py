"""One segment that many flags exclude is a kill switch for all of them."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.flags.kills import only_takes_away
from onevalue.flags.revivals import gives_feature, revived_flags


def document(halted_percent):
    flag = {"enabled": True, "enabled_for": {"percent": 25}, "disabled_for": {"segments": ["halt"]}}
    return {"shop": {"nav": flag, "sale": flag, "segments": {"halt": {"percent": halted_percent}}}}


class HaltSegmentTests(SynchronousTestCase):
    def test_raising_it_is_a_kill(self):
        assert only_takes_away(document(0), document(100))
        assert not gives_feature(document(0), document(100))

    def test_lowering_it_turns_the_flags_on(self):
        assert not only_takes_away(document(100), document(0))
        assert gives_feature(document(100), document(0))
        assert {flag.name for flag in revived_flags(document(100), document(0))} == {"shop.nav", "shop.sale"}
