"""The documentation sections that the code cites exist."""

import re
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

ROOT = Path(__file__).parents[2]
CITED = re.compile(r"\b([a-z-]+\.md)(?:,? (?:section )?([0-9]+(?:\.[0-9]+)*))")


class CitationTests(SynchronousTestCase):
    def test_cited_sections_exist(self) -> None:
        missing = []
        for path in sorted([*ROOT.glob("onevalue/**/*.py"), *ROOT.glob("tests/**/*.py"), *ROOT.glob("tools/**/*.py")]):
            for page, section in CITED.findall(path.read_text(encoding="utf-8")):
                [file] = (ROOT / "docs").rglob(page)
                text = file.read_text(encoding="utf-8")
                if not re.search(rf"^#+ {re.escape(section)}[ .]", text, re.MULTILINE):
                    missing.append(f"{path.relative_to(ROOT)}: {page} {section}")
        assert missing == []

    def test_cited_pages_exist(self):
        missing = []
        for path in sorted([*ROOT.glob("onevalue/**/*.py"), *ROOT.glob("deploy/*.*"), ROOT / "Makefile"]):
            pages = re.findall(r"docs/[\w/-]+\.md", path.read_text(encoding="utf-8"))
            missing += [f"{path.relative_to(ROOT)}: {page}" for page in pages if not (ROOT / page).exists()]
        assert missing == []
