"""The observer pattern: an exception in one observer affects neither the other observers nor the sender."""

from collections.abc import Callable

OnError = Callable[[Exception], object]
"""Reports an observer's exception. The pure core cannot log, so its owner passes this in."""


def reraise(error: Exception) -> None:
    """Re-raise an observer's exception. This is the default outside a node, where nothing would log it."""
    raise error


class Signal[**P]:
    """Calls its observers in the order in which they were connected."""

    def __init__(self, on_error: OnError) -> None:
        self._on_error = on_error
        self._observers: dict[object, Callable[P, None]] = {}

    def __len__(self) -> int:
        return len(self._observers)

    @property
    def observers(self) -> tuple[Callable[P, None], ...]:
        """The current observers, each wrapped so that it does not raise."""
        return tuple(self._observers.values())

    def connect(self, observer: Callable[P, object]) -> Callable[[], None]:
        """Add an observer, and return a function that removes it. That function may be called more than once."""

        def guarded(*args: P.args, **kwargs: P.kwargs) -> None:
            try:
                observer(*args, **kwargs)
            except Exception as error:  # noqa: BLE001  # reported, and the other observers still run
                self._on_error(error)

        def disconnect() -> None:
            self._observers.pop(guarded, None)

        self._observers[guarded] = guarded
        return disconnect

    def send(self, *args: P.args, **kwargs: P.kwargs) -> None:
        for observer in self.observers:
            observer(*args, **kwargs)
