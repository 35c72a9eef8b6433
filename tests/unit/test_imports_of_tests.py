"""Test modules share code through tests/support only."""

import re
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

TESTS = Path(__file__).parents[1]
TEST_IMPORT = re.compile(
    r"^ *(?:from|import) (?:tests)?\.(?:[\w.]*\b|[\w.]* import (?:\([^)]*?|.*)\b)test_\w+", re.MULTILINE
)


class ImportTests(SynchronousTestCase):
    def test_nothing_imports_a_test_module(self):
        found = [
            f"{path.relative_to(TESTS)}: {line.strip()}"
            for path in sorted(TESTS.rglob("*.py"))
            for line in TEST_IMPORT.findall(path.read_text(encoding="utf-8"))
        ]
        assert found == [], "move the shared code to a module in tests/support, and import it from there"

    def test_each_form_of_import_is_recognized(self):
        for line in (
            "from tests.e2e.test_page import write",
            "from tests.e2e import conftest, test_page",
            "import tests.e2e.test_page",
            "from .test_page import write",
        ):
            assert TEST_IMPORT.search(line), line
        assert not TEST_IMPORT.search("from tests.lab.releases import latest_code")
