"""What strict clusters leave open."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.members import Status
from onevalue.features.consensus.feature import OLD_SHOWN_MAX, exposure
from tests.support.fakes import make_member
from tests.support.golden import check_wording


class ExposureTests(SynchronousTestCase):
    """The sentences of the log and of /v1/status."""

    def test_nodes_that_may_be_too_old_for_votes_are_named(self) -> None:
        """Not voters, nor Serf agents, nor nodes that are gone."""
        node = {"http": "http:8080"}
        members = [
            make_member("voter", **node),
            make_member("agent"),
            make_member("gone", status=Status.LEFT, **node),
            make_member("new", **node, ov="0.2.0"),
        ]
        assert exposure(members, ["voter"]) == []
        old = [make_member(f"n{number}", **node) for number in range(OLD_SHOWN_MAX + 2)]
        [sentence] = exposure([*members, *old], ["voter"])
        assert "n0, n1, n2 and 2 more" in sentence
        check_wording(sentence)
