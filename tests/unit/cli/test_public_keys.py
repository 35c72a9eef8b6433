"""What the review says about `browser_flags`, at a node without the public port."""

import json

from tests.support.cli.flag_command import FlagTestCase
from tests.support.features.page_node import JSON
from tests.support.golden import check_wording

OTHERS = {f"key{number}": number for number in range(20)}  # the command reviews only a part of a large group


class PublicKeyTests(FlagTestCase):
    def notes(self, assignment):
        status, _, err = self.run_("set", assignment, "--warnings-as-errors")
        assert status == 0, err
        return [line for line in err.splitlines() if line.startswith("onevalue: note:")]

    def test_listing_and_unlisting_are_notes(self):
        self.hold(True, **OTHERS)
        for listing, unlisting in (('=["nav"]', "=null"), (".nav=true", ".nav=false"), (".nav=true", ".nav=null")):
            [listed] = self.notes(f".shop.browser_flags{listing}")
            [unlisted] = self.notes(f".shop.browser_flags{unlisting}")
            assert "shop.nav becomes public" in listed
            assert "browsers fall back to the default" in unlisted

    def test_a_listed_key_becomes_public_when_it_is_created(self):
        self.hold(True, **OTHERS)
        check_wording(self.notes('.shop.browser_flags=["margin"]'))
        check_wording(self.notes(".shop.margin=12"))
        assert self.notes(".shop.margin=13") == []

    def test_a_dry_run_lists_a_bounded_number(self):
        keys = {f"key{number}": number for number in range(60)}
        self.hold(True, **keys)
        patch = json.dumps({"shop": {"browser_flags": [*keys]}}).encode()
        findings = self.node.request("PATCH", "/v1/value/dry-run", patch, JSON).json["findings"]
        assert findings[-1]["code"] == "becomes_public"
        assert findings[-1]["text"].startswith("10 more keys")

    def test_an_exception_is_not_taken_for_a_misplaced_key_either(self):
        self.hold({"enabled": True, "enabled_for": {}}, mb=1)
        self.notes('.shop.exceptions.mb={"nav": 5}')
        assert self.node.value["shop"]["exceptions"] == {"mb": {"nav": 5}}
