"""Pass the participants of experiments to a program's analytics (`FlagReader.on_variant`)."""

import logging
from collections.abc import Callable, Mapping
from inspect import iscoroutinefunction
from typing import NamedTuple

from onevalue.client.flags.contexts import Warned

_LOG = logging.getLogger("onevalue")


class Exposure(NamedTuple):
    """A check in which the hash has chosen a variant.

    Attributes:
        flag: the flag's full name, without `.variant`.
        attributes: those of the check. For a split with `by: org`, the participant is `attributes["org"]`.
    """

    flag: str
    variant: str
    user: object
    attributes: Mapping[str, object]


class ExposureCallbacks:
    """The callbacks of one watch. Any thread may add or remove one during a check."""

    def __init__(self, warned: Warned) -> None:
        self._warned = warned
        self._callbacks: dict[object, Callable[[Exposure], object]] = {}

    def __bool__(self) -> bool:
        return bool(self._callbacks)

    def add(self, callback: Callable[[Exposure], object]) -> Callable[[], None]:
        if not callable(callback) or iscoroutinefunction(callback):
            raise TypeError("on_variant needs a plain function, because a check cannot await. It may start a task")
        token = object()
        self._callbacks[token] = callback

        def remove() -> None:
            self._callbacks.pop(token, None)

        return remove

    def notify(self, exposure: Exposure) -> None:
        for callback in self._callbacks.copy().values():
            try:
                callback(exposure)
            except Exception as error:  # noqa: BLE001  # analytics must not break a request
                if self._warned.is_first(exposure.flag, f"on_variant raised {type(error).__qualname__}"):
                    _LOG.exception("a callback of on_variant failed for flag %r", exposure.flag)
