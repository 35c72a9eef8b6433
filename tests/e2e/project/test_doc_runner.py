"""The runner of documentation blocks supports the languages that the pages use."""

import shutil
from pathlib import Path

import pytest

from tests.support.manual.blocks import Block, PageError
from tests.support.manual.runner import Reader

GO = """\
package main

import "fmt"

func main() {
	fmt.Println(6 * 7)
}
"""


@pytest.fixture
def reader(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Reader:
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
    if shutil.which(program) is None:
        pytest.skip(f"no `{program}` on this machine")
    reader._do(Block("run", "", code, language, says="42"))
    with pytest.raises(PageError, match="not '43'"):
        reader._do(Block("run", "", code, language, says="43"))


def test_a_long_running_block_is_run_in_its_language(reader: Reader) -> None:
    reader._do(Block("run: up to", "^42$", "import time; print(6 * 7); time.sleep(99)", "python"))


def test_a_block_is_skipped_where_its_program_is_missing(
    reader: Reader, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("PATH", "")
    reader._do(Block("run", "", GO, "go", says="43"))
    assert capfd.readouterr().err == "skipped: no `go` on this machine\n"


def test_a_block_in_an_unknown_language_is_an_error(reader: Reader) -> None:
    with pytest.raises(PageError, match="cobol"):
        reader._do(Block("run", "", "DISPLAY 42", "cobol"))
