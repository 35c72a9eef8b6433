"""The files that the code and the manual cite exist."""

import re
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

ROOT = Path(__file__).parents[2]
MODULE = re.compile(r"(?<![\w/.*{}-])(?:\.\./)*((?:\w+/)*\w+\.py)\b")
SOURCE_DIRECTORIES = ("onevalue", "tests", "tools", "twisted")
EXAMPLES = {"manage.py", "features/lines/feature.py"}


def missing_modules(texts):
    """Return the cited names that are not the end of any file's path."""
    paths = [f"/{path.relative_to(ROOT)}" for top in SOURCE_DIRECTORIES for path in ROOT.glob(f"{top}/**/*.py")]
    paths += ["/setup.py", "/client/setup.py"]
    missing = []
    for source, text in texts.items():
        for name in sorted(set(MODULE.findall(text)) - EXAMPLES):
            if any(path.endswith(f"/{name}") for path in paths):
                continue
            missing.append(f"{source.relative_to(ROOT)}: {name}")
    return missing


class CitationTests(SynchronousTestCase):
    def test_cited_pages_exist(self):
        missing = []
        for path in sorted([*ROOT.glob("onevalue/**/*.py"), *ROOT.glob("deploy/*.*"), *ROOT.glob("tools/*.mk")]):
            pages = re.findall(r"docs/[\w/-]+\.md", path.read_text(encoding="utf-8"))
            missing += [f"{path.relative_to(ROOT)}: {page}" for page in pages if not (ROOT / page).exists()]
        assert missing == []

    def test_the_modules_that_the_design_notes_name_exist(self):
        pages = [ROOT / "README.md", ROOT / "CONTRIBUTING.md", *sorted(ROOT.glob("docs/internals/*.md"))]
        assert missing_modules({page: page.read_text(encoding="utf-8") for page in pages}) == []

    def test_the_modules_that_the_source_names_exist(self):
        sources = sorted(ROOT.glob("onevalue/**/*.py"))
        assert missing_modules({source: source.read_text(encoding="utf-8") for source in sources}) == []
