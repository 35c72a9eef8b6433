"""A list of observers in which one that raises affects neither the others nor the sender."""

from collections.abc import Callable
from typing import Generic, ParamSpec

P = ParamSpec("P")

OnError = Callable[[Exception], object]
"""Reports an observer's exception. The pure core cannot log, so its owner passes this in."""


def reraise(error: Exception) -> None:
    """Propagate an observer's exception: the default outside a node, where nothing would log it."""
    raise error


class Signal(Generic[P]):
    """Calls its observers in the order in which they were connected."""

    def __init__(self, on_error: OnError) -> None:
        self._on_error = on_error
        self._observers: list[Callable[P, object]] = []

    def connect(self, observer: Callable[P, object]) -> Callable[[], None]:
        """Add an observer, and return a function that removes it."""
        self._observers.append(observer)
        return lambda: self._observers.remove(observer)

    def send(self, *args: P.args, **kwargs: P.kwargs) -> None:
        """Call every observer."""
        for observer in tuple(self._observers):
            try:
                observer(*args, **kwargs)
            except Exception as error:  # noqa: BLE001  # reported, and the other observers still run
                self._on_error(error)
