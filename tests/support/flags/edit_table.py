"""The edits of tests/data/edits.json, each of which changes one key of `.shop`."""

import json
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from onevalue.document.paths import ABSENT, path_of, with_key

_TABLE = json.loads((Path(__file__).parents[2] / "data" / "edits.json").read_text())
DOCUMENT = {"shop": _TABLE["shop"]}


class TableEdit(NamedTuple):
    """One edit, and what the review finds.

    Attributes:
        flag: the arguments of `onevalue flag` for it, if there are any.
        of_flag: further codes, which compare those arguments with the result.
        fails: the commands that `--warnings-as-errors` stops.
    """

    key: str
    value: object
    codes: Sequence[str]
    flag: str = ""
    of_flag: Sequence[str] = ()
    fails: Sequence[str] = ()

    @property
    def result(self):
        return with_key(DOCUMENT, path_of(f".shop.{self.key}"), ABSENT if self.value is None else self.value)

    def commands(self, directory):
        """Return the arguments of each command that can make the edit. The files of `apply` go into `directory`."""
        (directory / "base.json").write_text(json.dumps(DOCUMENT))
        (directory / "prod.json").write_text(json.dumps(self.result))
        commands = {
            "set": ["set", f".shop.{self.key}={json.dumps(self.value)}"],
            "apply": ["apply", f"{directory}/prod.json", "--base", f"{directory}/base.json", "--prune"],
        }
        if "replaced_flag" in self.codes:  # an assignment would set the flag's switch
            commands["set"] = ["set", json.dumps(self.result), "--if-match", "*"]
        if self.flag:
            commands["flag"] = ["flag", f".shop.{self.key.partition('.')[0]}", *self.flag.split()]
        return commands


EDITS = [TableEdit(**fields) for fields in _TABLE["edits"]]
