"""The flags of a cache file, which only turn flags off while a program has no document."""

from collections.abc import Callable
from functools import cached_property
from typing import Any

from onevalue.client.flags.lookup import UnusableFlagError
from onevalue.client.flags.reader import FlagReader
from onevalue.document.paths import Path, find
from onevalue.document.values import Value


class LastKnownFlags(FlagReader):
    """Evaluate a flag with the default True: only False means something.

    Args:
        load: returns the saved document, or None. A program that reaches a node never calls it.
    """

    def __init__(self, load: Callable[[], Value]) -> None:
        super().__init__()
        self._load = load

    @cached_property
    def value(self) -> Any:
        return self._load()

    def _document(self) -> Value:
        document: Value = self.value
        return document

    def _warn_of_default(self, name: str, error: UnusableFlagError) -> None:
        """The watch logs that itself."""

    def turning_off(self, default: Any, path: Path = ()) -> Any:
        """Return a program's default document, with False for each True that was last known to be off."""
        if isinstance(default, dict):
            changed = {name: self.turning_off(item, (*path, name)) for name, item in default.items()}
            return default if changed == default else changed
        if default is not True or not path:
            return default
        if find(self.value, path) is False or (path[-1] == "enabled" and self._is_for_nobody(path[:-1])):
            return False
        return self.enabled(".".join(map(str, path)), default=True)

    def _is_for_nobody(self, path: Path) -> bool:
        """A child's own switch stays on while its parent is off, and the default document may lack that parent."""
        flags = self._export()
        flag = flags.flags.get(".".join(map(str, path))) if flags else None
        return flag is not None and flag.audience is not None and flag.for_everyone is False
