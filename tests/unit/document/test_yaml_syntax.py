"""Tabs in YAML, and the limit of a file's keys and values."""

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import NoJsonError
from onevalue.document.formats import from_yaml
from onevalue.document.formats.from_yaml import parse_yaml


class LimitTests(SynchronousTestCase):
    def setUp(self):
        self.patch(from_yaml, "NODES_MAX", 100)

    def test_a_file_with_too_many_items_is_refused(self):
        with pytest.raises(NoJsonError, match="more than 100 keys"):
            parse_yaml("- a\n" * 100)

    def test_a_file_at_the_limit_of_items_is_read(self):
        assert parse_yaml("- a\t# b\n" * 99) == ["a"] * 99


class TabTests(SynchronousTestCase):
    def test_a_line_without_content_may_have_tabs(self):
        for line in ("\t", " \t ", "\t# note", "  \t# note"):
            text = f"\n{line}\n".join(["", "a:", "  b: x", "  c: [1,", "   2]", "d:", "- 'e'", ""])
            assert parse_yaml(text + line) == {"a": {"b": "x", "c": [1, 2]}, "d": ["e"]}

    def test_a_block_scalar_keeps_them(self):
        assert parse_yaml("a: |\n  \t# x\n  \t\n  y\n\t\nb: 1") == {"a": "\t# x\n\t\ny\n", "b": 1}

    def test_a_tab_never_cuts_a_block_scalar_short(self):
        for rest in ("\t# Title", "\t\n  # Title", "\t\n  y"):
            with pytest.raises(NoJsonError, match="not tabs"):
                parse_yaml(f"a: |\n  x\n{rest}\n")
