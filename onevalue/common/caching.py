"""`functools.cached_property` as of Python 3.12, without a lock.

In Python 3.11 all instances share one lock. A process that forks while the client's watch thread holds it would
deadlock in the child.
"""

from collections.abc import Callable
from typing import Any, Generic, TypeVar

T = TypeVar("T")


class cached_property(Generic[T]):  # noqa: N801  # named after its model
    def __init__(self, compute: Callable[[Any], T]) -> None:
        self._compute = compute
        self.__doc__ = compute.__doc__

    def __get__(self, instance: object, owner: type) -> T:
        if instance is None:
            return self  # type: ignore[return-value]  # only introspection reads it from the class
        found = vars(instance)[self._compute.__name__] = self._compute(instance)
        return found
