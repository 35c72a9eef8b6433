"""Refuse a write after which flagd's providers, or the readers of a flags file, would get a wrong result for a flag.

Their documents have a size limit (flags/export/flagd_document.py). Every flag counts as if it were on, so turning one
on or off never changes the result.
"""

from collections.abc import Callable, Collection, Iterator

from onevalue.common.text.wording import first_few
from onevalue.document.values import Value
from onevalue.flags.export.exported_document import Export, export
from onevalue.flags.export.flagd_document import EXPORT_SIZE_MAX, FlagdDocument
from onevalue.flags.export.size_growth import grown_flags, growth_size
from onevalue.flags.export.worst_case_size import largest_export
from onevalue.flags.flagd.rules import shown, shown_name
from onevalue.flags.kills import only_takes_away
from onevalue.flags.shapes import only_turns_off
from onevalue.store.state import State
from onevalue.writing.validation.flag_guards import present_and_later_values

KILL_SIZE_MAX = 4096
"""Bytes that a write may always add by turning off flags that did not exist. More than that is an import."""

KILL_ROOM_SIZE = 16 * KILL_SIZE_MAX
"""Bytes that other writes must leave free. In a full document, such a kill would push out another team's flag."""

FLAGS_CHECKED_MAX = 20_000
"""In all selectors together, apart from the empty one. Any reader can add selectors. `status` reports the others."""

NAMES_SHOWN_MAX = 3


def flag_pushed_out(selectors_in_use: Callable[[], Collection[str]], base: State, state: State) -> str | None:
    """Return a refusal if a flag newly exceeds its share of the document for some selector."""
    selectors = selectors_in_use()
    if not selectors:
        return None
    for old, new in present_and_later_values(base, state):
        if refusal := _refusal(old, new, selectors):
            return refusal
    return None


def _refusal(old: Value, new: Value, selectors: Collection[str]) -> str | None:
    has_keys = isinstance(new, dict) and bool(new)
    if not has_keys or only_turns_off(old, new):  # this is only faster
        return None
    before = largest_export(old)
    after = largest_export(new)
    if after.flagd_document().leaves_free(KILL_ROOM_SIZE):  # then so does each part of it
        return None
    grown = grown_flags(before, after)
    for selector, document in _documents_with(grown, after, selectors):
        if not document.needs_more_room_than(before.flagd_document(selector)):  # it must not block its own repair
            continue
        # A flag that would not fit if all were on may fit today.
        names = _pushed_out(before, after, selector) or _pushed_out(export(old), export(new), selector)
        if names or document.fits:  # then it fits only by taking the room for kills
            is_small_kill = growth_size(before, after) <= KILL_SIZE_MAX and only_takes_away(old, new)
            return None if is_small_kill else _message(names, selector)
    return None


def _documents_with(grown: set[str], flags: Export, selectors: Collection[str]) -> Iterator[tuple[str, FlagdDocument]]:
    """Yield the documents that have a grown flag and lack room, the smallest first."""
    if not grown:
        return
    sizes = {selector: flags.selected_count(selector) for selector in selectors}
    room = FLAGS_CHECKED_MAX
    for selector in sorted(selectors, key=sizes.__getitem__):
        room -= sizes[selector]
        if room < 0 and selector:
            continue
        document = flags.flagd_document(selector)
        if not (grown.isdisjoint(document.selected) or document.leaves_free(KILL_ROOM_SIZE)):
            yield selector, document


def _pushed_out(before: Export, after: Export, selector: str) -> frozenset[str]:
    old = before.flagd_document(selector)
    new = after.flagd_document(selector)
    return (new.oversized | (new.shortened - old.shortened)) - old.oversized


def _message(names: frozenset[str], selector: str) -> str:
    readers = f"flagd's providers with the selector {shown(selector)}"
    if not selector:
        readers = "a --flags-file or flagd's providers without a selector"
    listed = first_few([shown_name(name) for name in sorted(names)], NAMES_SHOWN_MAX)
    harm = f"break {listed}" if names else "leave no room for new kill switches"
    size = f"{'exceed' if names else 'approach'} {EXPORT_SIZE_MAX >> 20} MiB"
    return (
        f"this write would {harm} for {readers}, which a node has served within the last day."
        f" With all flags on, their document would {size}, because each flag repeats its"
        " segments. Shorten the segments or rules, use them in fewer flags, or give the providers narrower selectors"
    )
