"""What a person reads at a terminal, with both streams in their order."""

import shlex

from tests.support.cli.command_in_memory import Terminal
from tests.support.features.usage_node import UsageNode, UsageTestCase, check
from tests.support.flags.examples import on_for
from tests.support.golden import check_wording

LAUNCH = """\
flag .shop.nav --add segments=staff
flag .shop.nav --rule germany --where country=DE
flag .shop.nav 10% --rule rest --where country!=DE
flag .shop.nav 50% --rule rest
set .shop.nav.enabled_for.percent=100
flag .shop.nav off
flag .shop.nav on
flag .shop.nav
""".splitlines()


class TranscriptTests(UsageTestCase):
    def typed(self, line):
        screen = Terminal()
        status, shown, _ = self.run_(*shlex.split(line), stdin=b"y\n", out=screen, err=screen)
        assert status == 0, shown
        return f"$ onevalue {line}\n" + shown.replace("[y/N] ", "[y/N] y\n")

    def test_a_correct_launch(self):
        self.node = UsageNode({"shop": {"sale": True, "segments": {"staff": {"users": ["ann", "bob"]}}}})
        transcript = self.typed("flag .shop.nav 0%")
        self.node.report("storefront", check("shop.nav", attributes=["country", "targetingKey"]))
        transcript += "".join(map(self.typed, LAUNCH))
        self.node.clock.advance(2 * 86400)
        self.node.report("storefront", check("shop.sale"))
        transcript += self.typed("set .shop.nav=null")
        check_wording(transcript)
        for word in (" but ", "note:", "anyway", "set it to 0"):
            assert word not in transcript

    def test_a_cleanup_ends_with_its_danger(self):
        names = [f"f{number:02}" for number in range(12)]
        self.node = UsageNode({"sale": True, **dict.fromkeys(names, on_for(percent=100))})
        self.node.report("storefront", check(*names))
        self.node.clock.advance(2 * 86400)
        self.node.report("api", check("f11"))
        transcript = self.typed("set --yes " + " ".join(f".{name}=null" for name in names))
        check_wording(transcript)
        assert "api still checks .f11" in transcript.splitlines()[-1]

    def test_the_checkers_are_followed_by_the_readers_that_do_not_report(self):
        self.node.report("storefront", check("shop.ads", attributes=["targetingKey"]))
        self.node.open_stream("pricing")
        assert "\n.shop.ads is checked by storefront. Not reporting: pricing\n" in self.typed("flag .shop.ads")
        assert "Not reporting" not in self.typed("flag .shop.ads 25%")
