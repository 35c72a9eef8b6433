"""Without a base, `apply` cannot tell a deleted rule from one that was added by hand."""

import shlex

from tests.support.cli.applying import ApplyTestCase

ANN = {"rules": {"first": {"users": ["ann"]}}}
ANN_AND_ACME = {"rules": {"first": {"users": ["ann"]}, "second": {"org": ["acme"]}}}
NOTE = "audiences keep entries"


def flag(audience, **fields):
    return {"enabled": True, "enabled_for": audience, **fields}


class KeptAudienceTests(ApplyTestCase):
    def apply(self, document, *options):
        status, _, errors = self.run_("apply", self.file(document), *options)
        assert status == 0, errors
        return errors

    def test_the_options_of_the_note_remove_exactly_what_was_kept(self):
        others = self.value
        excluding = flag(ANN, disabled_for={"users": ["bob"]})
        segments = {"staff": ANN_AND_ACME}
        self.apply({"nav": flag(ANN_AND_ACME, owner="ann"), "sale": excluding, "segments": segments})
        newer = {"nav": flag(ANN), "sale": flag(ANN), "segments": {"staff": ANN}}
        heading, *lines = self.apply(newer, "--warnings-as-errors").splitlines()
        assert NOTE in heading
        for line in lines:
            self.apply(newer, *shlex.split(line))
        assert self.value == others | newer | {"nav": flag(ANN, owner="ann")}

    def test_other_flags_labels_and_empty_entries_get_no_note(self):
        self.apply({"nav": flag(ANN | {"percent": 0, "users": {}}, owner="ann"), "other": flag(ANN)})
        assert NOTE not in self.apply({"nav": flag(ANN)})

    def test_with_a_base_a_rule_that_was_added_by_hand_gets_no_note(self):
        self.apply({"nav": flag(ANN_AND_ACME)})
        document = {"nav": flag(ANN)}
        assert NOTE not in self.apply(document, "--base", self.file(document, "base.json"))
