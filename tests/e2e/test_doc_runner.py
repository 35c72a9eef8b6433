"""The runner of the documentation's blocks knows the languages of the pages."""

import shutil
from pathlib import Path

import pytest

from tests.support.page_blocks import Block, PageError
from tests.support.page_runner import Reader

GO = """\
package main

import "fmt"

func main() {
	fmt.Println(6 * 7)
}
"""


@pytest.fixture
def reader(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Reader:
    """Return a reader whose current folder is empty."""
    monkeypatch.chdir(tmp_path)
    return Reader()


@pytest.mark.parametrize(
    ("language", "program", "code"),
    [
        ("", "bash", "echo $((6 * 7))"),
        ("sh", "bash", "echo $((6 * 7))"),
        ("python", "python3", "print(6 * 7)"),
        ("js", "node", "console.log(await Promise.resolve(6 * 7))"),
        ("go", "go", GO),
    ],
)
def test_a_block_is_run_in_its_language(reader: Reader, language: str, program: str, code: str) -> None:
    """The runner sees what the block prints."""
    if shutil.which(program) is None:
        pytest.skip(f"no `{program}` on this machine")
    reader._do(Block("run", "", code, language, says="42"))
    with pytest.raises(PageError, match="not '43'"):
        reader._do(Block("run", "", code, language, says="43"))


def test_a_block_that_goes_on_is_run_in_its_language(reader: Reader) -> None:
    """The runner ends the block when it has printed what the mark says."""
    reader._do(Block("run: up to", "^42$", "import time; print(6 * 7); time.sleep(99)", "python"))


def test_a_block_is_skipped_where_its_program_is_missing(
    reader: Reader, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    """The runner says so, and goes on with the page."""
    monkeypatch.setenv("PATH", "")
    reader._do(Block("run", "", GO, "go", says="43"))
    assert capfd.readouterr().err == "skipped: no `go` on this machine\n"


def test_a_block_in_an_unknown_language_is_an_error(reader: Reader) -> None:
    """A page cannot get a block that nobody runs."""
    with pytest.raises(PageError, match="cobol"):
        reader._do(Block("run", "", "DISPLAY 42", "cobol"))
