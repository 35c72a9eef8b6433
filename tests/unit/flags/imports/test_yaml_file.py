"""The YAML of an import means the same to every reader."""

from ruamel.yaml import YAML
from twisted.trial.unittest import SynchronousTestCase

from onevalue.document.values import canonical
from onevalue.flags.imports.imported_flags import ImportedFlag, ImportedFlags
from onevalue.flags.imports.notes import Kind, Note
from onevalue.flags.imports.yaml_file import WIDTH, yaml_of
from tests.support.flags.imports.comparison import document_in_yaml

STRINGS = ["NO", "on", "y", "Null", "True", "1e3", "0x1F", "012", "~", "a: b", "a #b", "x ", "<<", "-a", "", "Grüße"]
INVISIBLE = ["two\nlines", "end\n", "\x85", "\u2028", "\ufeff", "\ufffe", "\x7f", "\U000e0001", "\U0001f600"]
NUMBERS = [0, -1, 2**53, 0.1, 5.0, 5e-324, 1e16, 1767225600000.0002]


def imported(fields, *notes):
    return ImportedFlags([ImportedFlag(("shop", "nav"), fields, [*notes])], ("shop",))


class YamlTests(SynchronousTestCase):
    def test_values_keep_their_types_in_our_reader_and_both_versions_of_yaml(self):
        texts = STRINGS + INVISIBLE
        fields = {"list": texts, "keys": dict.fromkeys(texts, True), "numbers": NUMBERS, "nested": [{"a": [None, {}]}]}
        expected = canonical({"shop": {"nav": fields}})
        assert canonical(document_in_yaml(imported(fields))) == expected
        for version in ("1.1", "1.2"):
            text = f"%YAML {version}\n---\n{yaml_of(imported(fields))}"
            assert canonical(YAML(typ="safe", pure=True).load(text)) == expected

    def test_a_note_cannot_leave_its_comment(self):
        note = Note(Kind.HINT, "a\ninjected: true\u2028other: true")
        assert document_in_yaml(imported({"enabled": True}, note)) == {"shop": {"nav": {"enabled": True}}}

    def test_a_long_list_has_a_line_for_each_name(self):
        lines = yaml_of(imported({"users": [f"user{number}" for number in range(WIDTH)]})).splitlines()
        assert lines[3:5] == ["      - user0", "      - user1"]

    def test_a_file_whose_flags_are_all_left_out_is_still_a_document(self):
        assert document_in_yaml(imported(None, Note(Kind.LEFT_OUT, "why"))) == {}
