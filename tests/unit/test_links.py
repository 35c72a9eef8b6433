"""Links between documentation pages resolve."""

import re
from collections import Counter
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

ROOT = Path(__file__).parents[2]
PAGES = [*sorted(ROOT.glob("*.md")), *sorted((ROOT / "docs").glob("**/*.md"))]


def anchors(page: str) -> set[str]:
    found: Counter[str] = Counter()
    anchors = set()
    for heading in re.findall(r"^#+ (.*)$", page, re.MULTILINE):
        anchor = re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")
        anchors.add(f"{anchor}-{found[anchor]}" if found[anchor] else anchor)
        found[anchor] += 1
    return anchors


class LinkTests(SynchronousTestCase):
    def test_links_lead_to_files_and_headings(self) -> None:
        broken = []
        for page in PAGES:
            for link in re.findall(r"\]\((?!https?:)([^)\s]+)\)", page.read_text(encoding="utf-8")):
                path, _, anchor = link.partition("#")
                target = page.parent / path if path else page
                if not target.exists() or (anchor and anchor not in anchors(target.read_text(encoding="utf-8"))):
                    broken.append(f"{page.relative_to(ROOT)}: {link}")
        assert broken == []

    def test_the_index_lists_every_page(self) -> None:
        docs = ROOT / "docs"
        listed = re.findall(r"\]\(([\w/-]+\.md)\)", (docs / "README.md").read_text(encoding="utf-8"))
        assert sorted(docs / name for name in ["README.md", *listed]) == sorted(docs.rglob("*.md"))
