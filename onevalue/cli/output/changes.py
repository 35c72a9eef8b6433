"""Describe a write for display: its author, message and changes, such as `.flags.checkout: true -> false`."""

import difflib
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, TextIO

from onevalue.cli.output.terminal import Style, indented, styled
from onevalue.cli.subcommand import CELL_SHOWN_MAX, json_text, utc
from onevalue.client.responses import Reading
from onevalue.common.text.escaping import ellipsized, escape_controls
from onevalue.common.text.wording import abridged, counted
from onevalue.document.diffs import Difference, differing_names, writer_at
from onevalue.document.paths import ABSENT, Path, path_of, path_text
from onevalue.document.values import Value, is_same
from onevalue.store.state import State

if TYPE_CHECKING:
    from onevalue.store.transition import Transition

VALUE_SHOWN_MAX = 40

CHANGES_SHOWN_MAX = 5  # Changes listed per write. The rest are counted.
NEIGHBOURS_KEPT = 4  # one more than the lines of context in a diff, so that distant changes stay apart


def brief(value: Value) -> str:
    return ellipsized(json_text(value), VALUE_SHOWN_MAX)


def change_lines(
    found: Iterable[Difference], others: Mapping[Path, str] | None = None, describe: Callable[[Value], str] = brief
) -> list[str]:
    """Return a line per changed key, such as `.percent: 10 -> 25`, or just `10 -> 25` for the whole value.

    `others` names the author of each key that a different write changed, as in `by ann on web-1`.
    """
    lines = []
    for path, old, new in found:
        values = " -> ".join(describe(side) for side in (old, new) if side is not ABSENT)
        if old is ABSENT:
            values += " (new)"
        elif new is ABSENT:
            values += " (removed)"
        if who := writer_at(path, others or {}):
            values += f"  {who}"
        lines.append(f"{escape_controls(path_text(path))}: {values}" if path else values)
    if len(lines) == CHANGES_SHOWN_MAX + 1:  # a count would save no line
        return lines
    return abridged(lines, CHANGES_SHOWN_MAX)


def changes_by(transition: Transition, others: Mapping[Path, str] | None = None) -> list[str]:
    """Describe a write's changes and its rollout step, if any. Without an old state, show its value instead.

    If this node missed writes between the two states, the output says so, because those writes may have made the
    changes. That note is omitted if `others` says who changed which key.
    """
    before = transition.old
    state = transition.new
    step = transition.step
    lines = [f"rollout: {step}"] if step else []
    if before is None:
        return [*lines, ellipsized(json_text(state.newest), CELL_SHOWN_MAX)]
    lines += change_lines(transition.newest_differences, others)
    if not lines:
        lines.append("no change")
    missing = state.count - before.count - 1
    if missing > 0 and not others:
        lines.append(f"(or {counted(missing, 'earlier write')} that this node has not seen)")
    return lines


def others_in(reading: Reading) -> dict[Path, str]:
    """Return who changed each key of a history entry, for the keys that the entry's own author did not change."""
    found = {}
    for change in reading.document.get("changes") or ():
        origin = escape_controls(str(change.get("origin") or "an unknown node"))
        author = escape_controls(str(change.get("author") or "someone"))
        found[path_of(change["path"])] = f"by {author}" + ("" if author.endswith(f"@{origin}") else f" on {origin}")
    return found


def credit(state: State) -> str:
    """Format a write's author and message: `ann@web1: INC-412`. The node's name stands in for an unknown author."""
    author = escape_controls(state.author or state.origin) or "unknown"
    return f"{author}: {escape_controls(state.message)}" if state.message else author


def entry(reading: Reading, lines: Sequence[str]) -> str:
    """Format a write for a terminal: tag, time, author and message, followed by `lines`."""
    head = f"{reading.tag}  {utc(reading.state.time)}  {credit(reading.state)}"
    return f"{head}\n" + "".join(f"    {line}\n" for line in lines)


def diff(old: Value, new: Value, out: TextIO) -> str:
    styles: Mapping[str, Style] = {"-": Style.BAD, "+": Style.GOOD}
    old, new = _near_changes(old, new)
    lines = list(difflib.unified_diff(_lines(old), _lines(new), lineterm=""))[2:]  # skip the file names
    shown = []
    for line in lines[1:]:
        if line.startswith("@@"):
            shown.append("  ...")
        elif line[0] in styles:
            shown.append(styled(line, styles[line[0]], out))
        else:
            shown.append(line)
    return "".join(f"{line}\n" for line in shown)


def _near_changes(old: Value, new: Value) -> tuple[Value, Value]:
    """Drop the keys that are too far from any change to appear in a diff, which would format them all."""
    if not (isinstance(old, dict) and isinstance(new, dict)):
        return old, new
    names = sorted(old.keys() | new.keys())
    changed = differing_names(old, new)
    near = set()
    for index, name in enumerate(names):
        if name in changed:
            near.update(names[max(0, index - NEIGHBOURS_KEPT) : index + NEIGHBOURS_KEPT + 1])
    before = {name: old[name] for name in near if name in old}
    after = {name: new[name] for name in near if name in new}
    for name in changed:
        if name in old and name in new and not is_same(old[name], new[name]):
            before[name], after[name] = _near_changes(old[name], new[name])
    for name in near.difference(changed):
        before[name] = after[name] = _ends(old[name])
    return before, after


def _ends(unchanged: Value) -> Value:
    """Keep only the first and last keys of an object, which a diff may show beside a change."""
    if not isinstance(unchanged, dict):
        return unchanged
    names = sorted(unchanged)
    return {name: _ends(unchanged[name]) for name in names[:NEIGHBOURS_KEPT] + names[-NEIGHBOURS_KEPT:]}


def _lines(value: Value) -> Sequence[str]:
    return indented(value, sort=True).splitlines()
