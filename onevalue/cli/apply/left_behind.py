"""Say what `apply --at` leaves behind: a flag's segments, exceptions and public mark lie outside its own key."""

import shlex

from onevalue.common.text.escaping import escape_controls
from onevalue.document.paths import ABSENT, Path, find, is_within, path_text
from onevalue.document.values import Value, canonical
from onevalue.flags.browser_flags import browser_list_path, is_listed
from onevalue.flags.related_keys import exceptions_of, segments_of


def left_behind_note(file_name: str, file: Value, result: Value, at: Path) -> str:
    """Return a note about what the key `at` has in the file and lacks in the result, or "".

    Each command comes after those that it depends on.
    """
    if not at:
        return ""
    entries = exceptions_of(file, at)
    needed: dict[Path, str] = {}
    for key in (at, *(entry.flag_path for entry in entries)):
        needed |= dict.fromkeys(segments_of(file, key), "a segment")
    for entry in entries:
        needed[entry.setting_path] = "an exception's setting"
        needed[entry.flag_path] = "an exception's flag"
        needed[entry.path] = "an exception"
    lines = []
    for path, what in needed.items():
        if not is_within(path, [at]) and find(result, path) is ABSENT:
            lines.append(f"{shlex.join(['onevalue', 'apply', file_name, '--at', path_text(path)])}  # {what}")
    keys = dict.fromkeys([at, *(entry.setting_path for entry in entries)])
    if private := [key for key in keys if is_listed(file, key) and not is_listed(result, key)]:
        lines.append(f"{shlex.join(['onevalue', 'set', *_listings(result, private)])}  # public for browsers")
    if not lines:
        return ""
    heading = f"onevalue: note: {path_text(at)} has more in the file, which this cluster lacks. To add it:"
    return "\n  ".join(map(escape_controls, [heading, *lines])) + "\n"


def _listings(document: Value, keys: list[Path]) -> list[str]:
    """Return the assignments that make keys of one group public."""
    path = browser_list_path(keys[0])
    given = find(document, path)
    names = [key[-1] for key in keys]
    if isinstance(given, list):
        return [f"{path_text(path)}={canonical([*given, *names]).decode()}"]
    return [f"{path_text((*path, name))}=true" for name in names]
