"""Golden files for the wording of messages, which is not promised.

A test asserts the kind, level or status of a result itself, and passes the message to `check_wording`. The expected
messages are in tests/data/wording/, one file per test package. After a rewording, run the tests with RECORD=yes (not in
parallel) and review the diff.
"""

import inspect
import os
import re
import tempfile
from functools import cache
from pathlib import Path

DIRECTORY = Path(__file__).parents[1] / "data" / "wording"

_TEMPORARY_PATH = re.compile(rf"""(?:{re.escape(tempfile.gettempdir())}|[^\s'"`]*/_trial_temp)[^\s'"`:,]*/""")
_CALLS = "_wording_calls"


def check_wording(message: object, *variable: object) -> None:
    """Assert that a message is the recorded one. Each of `variable`, such as a port, may differ from run to run."""
    text = str(message)
    for each in variable:
        text = text.replace(str(each), "…")
    text = _TEMPORARY_PATH.sub("…/", text).encode("utf-8", "backslashreplace").decode()
    text = "".join(each if each.isprintable() or each == "\n" else ascii(each)[1:-1] for each in text).rstrip("\n")
    assert text, "there is no message"
    file, key = _place_of_caller()
    recorded = _read(file)
    if os.environ.get("RECORD"):
        _record(file, recorded, key, text)
    assert text == recorded.get(key), f"{key} differs from {file.name}:\n{text}\nIf intended, run with RECORD=yes."


def _place_of_caller() -> tuple[Path, str]:
    """Return the golden file of the running test, and `MODULE.CLASS.TEST N` for its Nth message."""
    frame = inspect.currentframe()
    while frame is not None and not frame.f_code.co_name.startswith("test_"):
        frame = frame.f_back
    assert frame is not None, "call check_wording from a test method"
    case = frame.f_locals["self"]
    setattr(case, _CALLS, getattr(case, _CALLS, 0) + 1)
    package, _, name = case.id().split(".", 2)[2].partition(".")
    return DIRECTORY / f"{package}.txt", f"{name} {getattr(case, _CALLS)}"


@cache
def _read(file: Path) -> dict[str, str]:
    entries = re.findall(r"^(\S.*)\n((?:  .*\n)+)", file.read_text("utf-8") if file.exists() else "", re.MULTILINE)
    return {key: "\n".join(line[3:] for line in lines.split("\n")[:-1]) for key, lines in entries}


def _record(file: Path, recorded: dict[str, str], key: str, text: str) -> None:
    if key.endswith(" 1"):  # the test may have fewer messages than before
        for old in [each for each in recorded if each.startswith(key[:-1])]:
            del recorded[old]
    recorded[key] = text
    keys = sorted(recorded, key=lambda each: (each.split()[0], int(each.split()[1])))
    file.parent.mkdir(exist_ok=True)
    lines = (f"{each}\n" + "".join(f"  |{line}\n" for line in recorded[each].split("\n")) for each in keys)
    file.write_text("".join(lines), "utf-8")
