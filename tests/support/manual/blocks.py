"""Parse the code blocks of a documentation page, and the marks that say how to test each.

Marks are kept outside the pages. Those of docs/guides/git.md are in tests/data/pages/docs/guides/git.txt:

    run
        onevalue set 44

Each mark is followed by the first line of its block, indented. Entries are in the order of the page. Marks:

    run                      run the block in the language that it names, or with bash; it must exit with status 0
    run: with OPTIONS        the same, with these options added at the end
    run: fails               a transcript whose last command must exit with another status
    run: exports             run it, and keep the variables that it exports for all later blocks
    run: until "TEXT"        repeat it until it prints TEXT, a regular expression
    run: up to "TEXT"        start it, wait until it prints TEXT, and end it
    run: background "TEXT"   the same, but leave it running; without a TEXT, continue immediately
    run: hosts "TEXT"        the same, on each of the hosts n1, n2 and n3 (setups/three-hosts.txt)
    run: stops NAME          interrupt the background block that has `--name NAME`, then run this one
    dry run: WHY             have make print what it would do
    not run: WHY
    no command               the block is output, or part of a file
    no commands below        so are all blocks of the page from here on; this is the last mark

Three more marks stand alone. `afresh: SETUP`, before a mark, ends what runs in the background and follows
tests/data/pages/setups/SETUP.txt, which has whole blocks below its marks. `without: NAME NAME` takes options away from
all later nodes; at first they have every option that can stand together. `says: TEXT`, after a block, is the last line
that the block must print. Lines that begin with # are comments.

A `console` block is a transcript, whose output is compared (transcripts.py). Its commands run one by one at a terminal,
and keep their exports. A command that does not write is repeated until it prints what is shown. `varies: WORD WORD`,
after the block, lists words of the output that may differ, such as the author and the generation.

The README of an example runs among copies of the files beside it.

A page's node has the keys of other teams (teams.py), and each block must leave them alone. A block that replaces
the whole value on purpose is followed by the line `replaces the whole value`. If it insists, as with `--yes`, the first
paragraph of its section must warn the reader in bold (tests/unit/test_harmless_examples.py).
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

ROOT = Path(__file__).parents[3]
PAGE_PATTERNS = ("*.md", "docs/**/*.md", "deploy/*.md", "examples/*/README.md")
PAGES = sorted(str(path.relative_to(ROOT)) for pattern in PAGE_PATTERNS for path in ROOT.glob(pattern))
MARKS = ROOT / "tests" / "data" / "pages"

ALONE = ("afresh:", "without:")
"""Marks without a block."""

REPLACES_VALUE = "replaces the whole value"

_CODE = re.compile(
    r"^```(?P<language>.*)\n(?P<fenced>(?:.*\n)*?)```$"
    r"|^(?P<indented>(?: {4}.*\n| *\n(?= {4}))+)",
    re.MULTILINE,
)
_MARK = re.compile(
    r"(?P<how>(?:run: (?:with|until|up to|background|hosts|stops)|(?:dry run|not run|afresh|without):)(?= )"
    r"|(?:run|run: background|run: exports|run: fails|no command)$)"
    r'(?: "?(?P<what>.+?)"?)?'
)


class PageError(Exception):
    """A page's example does not work, or a block has no mark."""


@dataclass(frozen=True)
class Block:
    """A block of code of a page.

    Attributes:
        how: the mark without its text: "run", "run: until", "not run:" and so on.
        what: the text of the mark, without quotes.
        code: the block; empty for a mark that stands alone.
        language: the language of fenced code; empty for bash.
        says: the last line that the block must print; None: any.
        varying_words: the words of a transcript's output that may differ.
        replaces_value: whether the block is marked as one that replaces the whole value.
        introduction: the first paragraph of the block's section, if that comes before any code.
    """

    how: str
    what: str = ""
    code: str = ""
    language: str = ""
    says: str | None = None
    varying_words: tuple[str, ...] = ()
    replaces_value: bool = False
    introduction: str = ""


def marks_of(page: str) -> Path:
    """Return the file with the marks of a page, such as "README.md". For an absolute path, it is beside the page."""
    return MARKS / Path(page).with_suffix(".txt")


def blocks_of(page: str) -> list[Block]:
    """Return the blocks of a page of this repository, such as "docs/operations/security.md".

    Raises:
        PageError: the marks do not fit the page; the message says what to do.
    """
    marks = marks_of(page)
    try:
        return blocks((ROOT / page).read_text("utf-8"), marks.read_text("utf-8") if marks.exists() else "")
    except PageError as error:
        raise PageError(f"{page}: {error}\nThe marks of this page: {marks.relative_to(ROOT)}") from None


def setup(name: str) -> list[Block]:
    """Return the blocks of a setup, such as "three-hosts"."""
    return marked((MARKS / "setups" / f"{name}.txt").read_text("utf-8"))


def blocks(page: str, marks: str) -> list[Block]:
    """Return the blocks of a page, each with its mark.

    Raises:
        PageError: a block has no mark, or a mark has no block.
    """
    marks, no_more_commands, _ = marks.partition("no commands below\n")
    code = code_of(page)
    found = []
    for mark in marked(marks):
        if mark.how in ALONE:
            found.append(mark)
            continue
        block = next(code, Block(""))
        if _first_line(block) != _first_line(mark):
            raise PageError(_no_mark(block, mark) if block.code else f"no block begins with: {_first_line(mark)}")
        found.append(replace(mark, code=block.code, language=block.language, introduction=block.introduction))
    left = next(code, None)
    if left and not no_more_commands:
        raise PageError(_no_mark(left, None))
    return found


def marked(marks: str) -> list[Block]:
    """Return the blocks of a file of marks, with their inline code.

    Raises:
        PageError: a mark is unknown, or has no code below it.
    """
    found: list[Block] = []
    for line in re.sub("^#.*\n", "", marks, flags=re.MULTILINE).splitlines():
        if line.startswith("    "):
            if not found or found[-1].how in ALONE:
                raise PageError(f"no mark stands above: {line.strip()}")
            found[-1] = replace(found[-1], code=f"{found[-1].code}{line[4:]}\n")
        elif found and (details := _details(line)):
            found[-1] = replace(found[-1], **details)
        elif line:
            mark = _MARK.fullmatch(line)
            if mark is None:
                raise PageError(f"no such mark: {line}")
            found.append(Block(mark["how"], mark["what"] or ""))
    for block in found:
        if not block.code and block.how not in ALONE:
            raise PageError(f"no block stands below the mark: {block.how} {block.what}")
    return found


def _details(line: str) -> dict[str, object]:
    """Return the fields that a line after a block sets."""
    if line.startswith("says: "):
        return {"says": line.removeprefix("says: ")}
    if line.startswith("varies: "):
        return {"varying_words": tuple(line.split()[1:])}
    if line == REPLACES_VALUE:
        return {"replaces_value": True}
    return {}


def code_of(page: str) -> Iterator[Block]:
    """Yield all blocks of a page, without marks."""
    introduction = ""
    prose_start = 0
    for piece in _CODE.finditer(page):
        sections = re.split(r"^#+ .*\n", page[prose_start : piece.start()], flags=re.MULTILINE)
        if len(sections) > 1:
            introduction = sections[-1].strip().partition("\n\n")[0]
        prose_start = piece.end()
        code = piece["fenced"] or re.sub("^ {4}", "", piece["indented"] or "", flags=re.MULTILINE).strip("\n") + "\n"
        yield Block("", code=code, language=piece["language"] or "", introduction=introduction)


def block(page: str, containing: str) -> str:
    """Return the one block of a page that contains these words."""
    [code] = [found.code for found in code_of((ROOT / "docs" / page).read_text("utf-8")) if containing in found.code]
    return code


def prose_of(page: str) -> str:
    return _CODE.sub("\n", page)


def _first_line(block: Block) -> str:
    return block.code.partition("\n")[0]


def _no_mark(block: Block, mark: Block | None) -> str:
    place = f"where the marks have: {_first_line(mark)}" if mark else "behind the last mark"
    return (
        f"the tests do not know how to run the block that begins with: {_first_line(block)}\n"
        f"Add a mark such as `run`, and below it, indented by 4, that line, {place}\n"
        "tests/support/manual/blocks.py lists the marks."
    )
