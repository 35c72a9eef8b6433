"""The last checks in the list of flags."""

from collections.abc import Sequence
from typing import Final, Self

from onevalue.cli.flag_usage.fetching import fetch_usage
from onevalue.client.blocking.nodes import Nodes
from onevalue.common.protocol.usage_report import RECENT_S
from onevalue.common.text.durations import ago
from onevalue.common.text.wording import first_few
from onevalue.document.paths import Path, path_text
from onevalue.features.usage.lookup import FlagNames, Usage
from onevalue.flags.export.exported_document import Export

SILENT_SHOWN_MAX: Final = 10


class LastChecks:
    """An invalid flag counts as well, because a program that checks it gets its default."""

    def __init__(self, usage: Usage, flags: Export, paths: Sequence[Path]) -> None:
        self._usage = usage
        self._names = FlagNames(flags)
        every = (*flags.named.values(), *(flag for _, flag in flags.shadowed))
        self._flags = {flag.path: flag for flag in every}
        self._ages_s = {path: usage.last_check_age_s(self._flags[path], self._names) for path in paths}

    @classmethod
    def fetch(cls, nodes: Nodes, flags: Export, paths: Sequence[Path]) -> Self | None:
        """Return None if no program reports. Raise UnreachableError if the node does not say."""
        usage = fetch_usage(nodes)
        if not usage.reporting:
            return None
        return cls(usage, flags, paths)

    def cell(self, path: Path) -> str:
        age_s = self._ages_s[path]
        if age_s is None:
            return "none reported" if self._usage.is_shared else "-"
        return "now" if age_s <= RECENT_S else ago(age_s)

    def is_revived_by_default(self, path: Path) -> bool:
        return bool(self._usage.reviving_checks(self._flags[path], self._names))

    def fields(self, path: Path, now: float) -> dict[str, object]:
        age_s = self._ages_s[path]
        return {"last_check": None if age_s is None else round(now - age_s), "unchecked": self._usage.is_silent(age_s)}

    def summary(self) -> str:
        """Name the flags without a recent check, and the readers that may check them nevertheless; "" if none."""
        silent = [path for path, age_s in self._ages_s.items() if self._usage.is_silent(age_s)]
        if not silent:
            return ""
        text = f"{self._usage.silence}: {first_few([*map(path_text, silent)], SILENT_SHOWN_MAX)}"
        readers = self._usage.not_reporting([(self._flags[path], self._names) for path in silent])
        return f"{text}. {readers}" if readers else text
