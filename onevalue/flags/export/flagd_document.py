"""The document that one of flagd's providers gets. Each selector has its own, and with it its own size limits."""

from collections.abc import Iterator, Mapping
from functools import cached_property
from itertools import chain, islice, repeat
from json.encoder import encode_basestring_ascii as _quoted
from operator import attrgetter, gt

from onevalue.common.monitoring.problems import NAMED_MAX, Problem
from onevalue.common.text.wording import first_few
from onevalue.document.values import Value, is_same
from onevalue.flags.export.exported_flag import ExportedFlag, ascii_json
from onevalue.flags.export.size_quotas import Need, divide
from onevalue.flags.flagd.rules import shown

EXPORT_SIZE_MAX = 3 * 1024 * 1024
"""Maximum bytes of flags in a document, if each audience has its short rules. gRPC clients reject over 4 MiB.

A flag counts at least one byte for each step of loading it, so this also bounds the work of all rules together.
"""

EXTRA_SIZE_MAX = 512 * 1024
"""Further bytes for replacing short rules with full ones, which can also use what is left of EXPORT_SIZE_MAX.

Without room, a flag's rules match only strings, and `status` names the flag.
"""

_text = attrgetter("text")
_size = attrgetter("size")
_extra_size = attrgetter("extra_size")


class _Entries:
    """The entries of a document whose flags do not all fit.

    Attributes:
        names: those in the document. A flag that does not fit is missing, unless it is in `off`.
        off: the flags that are exported as their `off_text`, because their rules do not fit.
        shortened: the flags with an audience that have room only for its short rules.
    """

    def __init__(self, flags: Mapping[str, ExportedFlag]) -> None:
        self.names: set[str] = set()
        self.off: set[str] = set()
        self.shortened: set[str] = set()
        self._flags = flags
        self._extra_needs: list[Need] = []
        needs = [Need(flag.path, name, len(_quoted(name)) + flag.size + 2) for name, flag in flags.items()]
        used_size = divide(needs, EXPORT_SIZE_MAX, self._take)
        divide(self._extra_needs, EXPORT_SIZE_MAX - used_size + EXTRA_SIZE_MAX, self._take_extra)

    def text_of(self, name: str) -> str:
        """Only a document that is served needs its texts, which may take hundreds of megabytes for all selectors."""
        flag = self._flags[name]
        if name in self.off:
            return flag.off_text
        return flag.short_text if name in self.shortened else flag.text

    def _take(self, need: Need, share_size: int) -> int:
        flag = self._flags[need.name]
        if need.size <= share_size:
            self.names.add(need.name)
            if flag.extra_size:
                self._extra_needs.append(Need(need.path, need.name, flag.extra_size))
            return need.size
        off_text = flag.off_text
        off_size = need.size - flag.size + len(off_text)
        if off_text and off_size <= share_size:
            self.names.add(need.name)
            self.off.add(need.name)
            return off_size
        return 0

    def _take_extra(self, need: Need, share_size: int) -> int:
        if need.size <= share_size:
            return need.size
        self.shortened.add(need.name)
        return 0


class FlagdDocument:
    """Valid flags, by sorted name. If they do not all fit, the keys of segments with `users` are left out first.

    Those keys are not needed to evaluate a flag, whose rules repeat its segments.
    """

    def __init__(self, flags: dict[str, ExportedFlag], metadata: dict[str, Value]) -> None:
        self.selected = flags
        self.metadata = metadata

    def is_same(self, other: FlagdDocument) -> bool:
        """Return True if both consist of the very same flags. Even if they do not, their `text` may be equal."""
        return self.selected == other.selected and is_same(self.metadata, other.metadata)

    @property
    def fits(self) -> bool:
        return self._entries is None

    def leaves_free(self, size: int) -> bool:
        """Return whether all flags would also fit beside this many further bytes."""
        return _fit(self._public_sizes, size)

    def needs_more_room_than(self, other: FlagdDocument) -> bool:
        """Return whether the flags are larger in total, in their short or their full rules."""
        return any(map(gt, self._public_sizes, other._public_sizes, strict=True))  # the same class

    @cached_property
    def _public(self) -> dict[str, ExportedFlag]:
        return {name: flag for name, flag in self.selected.items() if not flag.is_private}

    @cached_property
    def _public_sizes(self) -> tuple[int, int]:
        return _sizes(self._public)

    @property
    def names(self) -> list[str]:
        if self._entries is None:
            return [*self._wanted]
        return sorted(self._entries.names)

    @property
    def text(self) -> bytes:
        names = self.names
        if self._entries is None:
            texts = map(_text, self._wanted.values())
        else:
            texts = map(self._entries.text_of, names)
        # Joined only once, because each copy of a megabyte takes a millisecond.
        entries = chain.from_iterable(zip(repeat(","), map(_quoted, names), repeat(":"), texts))
        pieces = ['{"flags":{', *islice(entries, 1, None), '},"metadata":', ascii_json(self.metadata), "}"]
        return "".join(pieces).encode()

    @cached_property
    def oversized(self) -> frozenset[str]:
        """The names that exceed their share of EXPORT_SIZE_MAX.

        The document has their `off_text` if there is room for that, and otherwise leaves them out.
        """
        if self._entries is None:
            return frozenset()
        return frozenset(self._wanted.keys() - self._entries.names | self._entries.off)

    @cached_property
    def shortened(self) -> frozenset[str]:
        """The names that have room only for `Form.SHORT`."""
        return frozenset(() if self._entries is None else self._entries.shortened)

    @cached_property
    def _wanted(self) -> dict[str, ExportedFlag]:
        return self.selected if _fit(_sizes(self.selected)) else self._public

    @cached_property
    def _entries(self) -> _Entries | None:
        """None if all wanted flags fit."""
        if self._wanted is self.selected or _fit(self._public_sizes):
            return None
        return _Entries(self._wanted)


def room_problems(document: FlagdDocument, readers: str, remedy: str) -> Iterator[Problem]:
    """Report the flags that do not fit in a document that this node serves."""
    remedy += ", or shorten the segments, loops and shared rules of those flags"
    if document.oversized:
        yield Problem(f"some flags are too large for {readers}: {_listed(document.oversized)}", remedy, here=True)
    elif document.shortened:
        text = f"some flags are so large that {readers} match only string attributes reliably"
        yield Problem(f"{text}: {_listed(document.shortened)}", remedy, here=True)


def _listed(names: frozenset[str]) -> str:
    return first_few([shown(name) for name in sorted(names)], NAMED_MAX)


def _sizes(flags: Mapping[str, ExportedFlag]) -> tuple[int, int]:
    """Return the room for all flags with their short rules, and what their full rules add."""
    short_size = len(ascii_json([*flags])) + len(flags) - 1 + sum(map(_size, flags.values()))
    return short_size, sum(map(_extra_size, flags.values()))


def _fit(sizes: tuple[int, int], free_size: int = 0) -> bool:
    """Return whether all flags fit with their full rules, by the measure of `_Entries`."""
    short_size, extra_size = sizes
    short_size += free_size
    return short_size <= EXPORT_SIZE_MAX and short_size + extra_size <= EXPORT_SIZE_MAX + EXTRA_SIZE_MAX
