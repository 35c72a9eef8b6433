"""The text that takes a flag to another cluster through the clipboard. pasting.py writes it there.

The two clusters may run different releases, so a reader ignores fields that it does not know.
"""

import json
import re
from contextlib import suppress
from dataclasses import dataclass
from typing import Self

from onevalue.common.errors import InputError, RemoteProtocolError
from onevalue.document.paths import ABSENT, Path, PathError, patched, path_of, path_text, with_key, with_keys
from onevalue.document.values import VALUE_SIZE_MAX, Value, canonical, parse_value
from onevalue.flags.browser_flags import is_listed
from onevalue.flags.controls import flag_at, is_off_in, is_on, switch
from onevalue.flags.export.exported_document import export
from onevalue.flags.export.exported_flag import ExportedFlag
from onevalue.flags.related_keys import exceptions_of, parents_of, segments_of
from onevalue.flags.review.reach import has_switch
from onevalue.flags.schedules.steps import steps_of
from onevalue.flags.shapes import FLAGD, SCHEDULE
from onevalue.store.crdt.rebasing import overlaps
from onevalue.store.crdt.registers import value_at
from onevalue.store.state import State, context_of

_NOT_A_COPY = "this is not a copied flag. Open the flag in the other cluster, press Copy flag, and paste the whole text"
_ALTERED = (
    "the copied text was altered or cut off, as chat programs may do. Copy the flag again, and send it as a code block"
)
_START = re.compile(r'\{\s*"copied_flag"')  # `canonical` sorts this field first
_TRACE = re.compile(r"copied\\?_?flag|has\\?_?overrides")  # Markdown drops or escapes underscores


@dataclass(frozen=True, slots=True, kw_only=True)
class FlagCopy:
    """A flag without its overrides and its schedule.

    Attributes:
        document: has only the flag and its segments.
        has_overrides: whether the original or its segments have any.
        has_steps: whether the original has scheduled steps.
        settings: the names of those that have an exception for the original.
    """

    path: Path
    document: Value
    has_overrides: bool
    has_steps: bool
    is_public: bool
    settings: tuple[str, ...]

    @classmethod
    def of(cls, state: State, path: Path) -> Self:
        _flag_in(state.value, path)
        permanent = state.view.permanent
        if value_at(permanent, path) is ABSENT:
            raise InputError(f"{path_text(path)[1:]} exists only temporarily. Make it permanent first")
        flag = _flag_in(permanent, path)
        keys = {key: value_at(permanent, key) for key in (path, *segments_of(permanent, path))}
        if is_on(flag) and is_off_in(state.value, path):  # leaving out this override would launch a killed feature
            keys[path] = patched(flag.source, switch(flag, on=False))
        return cls(
            path=path,
            document=_without_schedule(with_keys({}, keys.items()), flag),
            has_overrides=overlaps(keys, [override.path for override in context_of(state).overrides]),
            has_steps=bool(steps_of(flag.source)),
            is_public=is_listed(permanent, path),
            settings=tuple(entry.setting for entry in exceptions_of(permanent, path)),
        )

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse a copy, which may be a part of a chat message. Raise InputError if the text has no intact one."""
        problem = _ALTERED if _TRACE.search(text) else _NOT_A_COPY
        try:
            match _json_in(text):
                case {"copied_flag": str(key), "document": document, "settings": list(settings), **others}:
                    path = path_of(key)
                case _:
                    raise InputError(problem)
        except PathError, RemoteProtocolError:
            raise InputError(problem) from None
        # A copy names its parents, but does not have them. The paste checks those of its own cluster.
        missing = [(parent, True) for parent in parents_of(document, path) if value_at(document, parent) is ABSENT]
        flag = _flag_in(with_keys(document, missing), path)
        return cls(
            path=path,
            document=_without_schedule(document, flag),  # the text may have been edited
            has_overrides=others.get("has_overrides") is True,
            has_steps=others.get("has_steps") is True or bool(steps_of(flag.source)),
            is_public=others.get("is_public") is True,
            settings=tuple(map(str, settings)),
        )

    @property
    def text(self) -> str:
        fields: Value = {
            "copied_flag": path_text(self.path),
            "document": self.document,
            "has_overrides": self.has_overrides,
            "has_steps": self.has_steps,
            "is_public": self.is_public,
            "settings": [*self.settings],
        }
        return canonical(fields).decode()


def _without_schedule(document: Value, flag: ExportedFlag) -> Value:
    if flag.audience is None or SCHEDULE not in flag.source:
        return document
    return with_key(document, (*flag.path, SCHEDULE), ABSENT)


def _json_in(text: str) -> Value:
    """Return the JSON of the whole text, or else of the copy inside it, or None."""
    with suppress(RemoteProtocolError):
        return parse_value(text.encode(), VALUE_SIZE_MAX)
    start = _START.search(text)
    if start is None:
        return None
    try:
        _, end = json.JSONDecoder().raw_decode(text, start.start())
    except ValueError, RecursionError:
        return None
    if _START.search(text, end):  # a reply may quote the copy that it replaces
        raise InputError("this text has more than one copied flag. Paste only one")
    return parse_value(text[start.start() : end].encode(), VALUE_SIZE_MAX)


def _flag_in(document: Value, path: Path) -> ExportedFlag:
    flag = flag_at(export(document), path)
    if not has_switch(flag) or value_at(document, path) is ABSENT:
        raise InputError(f"{path_text(path)[1:]} cannot be copied, because it is a setting or inside a list")
    if flag.audience is not None and flag.problems:  # once repaired or merged, it might reach other users
        raise InputError(f"correct {path_text(path)[1:]} before you copy it: {flag.problems[0]}")
    if flag.kind is FLAGD and b'"$ref":' in canonical(flag.source):
        raise InputError(f"{path_text(path)[1:]} uses shared rules. Ask a developer to copy it with `onevalue apply`")
    return flag
