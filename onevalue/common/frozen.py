"""Classes whose objects never change, at less cost than the standard library has them.

`dataclass(frozen=True)` compiles six functions for each class, and a node has over a hundred such classes: that is a
fifth of its start. Its objects also take three times as long to make, because they guard each field.
"""

from collections.abc import Callable
from dataclasses import dataclass, field, fields
from operator import attrgetter
from typing import Any, Generic, Self, TypeVar, dataclass_transform, overload

T = TypeVar("T")


@dataclass_transform(frozen_default=True, field_specifiers=(field,))
def frozen(cls: type[T]) -> type[T]:
    """Return a dataclass with slots that compares, hashes and shows its objects by their fields.

    It is mypy that refuses to assign a field. So classes that other programs get are real frozen dataclasses.
    """
    made: Any = dataclass(slots=True, eq=False, repr=False)(cls)
    compared = [each.name for each in fields(made) if each.compare]
    key: Callable[[object], object] = attrgetter(*compared) if compared else lambda _: ()

    def equals(self: object, other: object) -> Any:
        return key(self) == key(other) if type(other) is type(self) else NotImplemented

    methods = {"__eq__": equals, "__hash__": lambda self: hash(key(self)), "__repr__": _shown}
    for name, method in methods.items():
        if name not in vars(cls):
            setattr(made, name, method)
    return made  # type: ignore[no-any-return]  # the class, with more methods


def _shown(self: Any) -> str:
    shown = ", ".join(f"{each.name}={getattr(self, each.name)!r}" for each in fields(self) if each.repr)
    return f"{type(self).__qualname__}({shown})"


class derived(Generic[T]):  # noqa: N801  # a decorator, as `property` is
    """A property that is computed at its first use, and then kept in the object.

    `functools.cached_property` does the same, but before Python 3.12 under one lock for all objects of a class.
    """

    def __init__(self, compute: Callable[[Any], T]) -> None:
        self._compute = compute
        self._name = compute.__name__
        self.__doc__ = compute.__doc__

    @overload
    def __get__(self, instance: None, owner: type) -> Self: ...
    @overload
    def __get__(self, instance: object, owner: type) -> T: ...
    def __get__(self, instance: object, owner: type) -> "T | Self":
        if instance is None:
            return self
        found = instance.__dict__[self._name] = self._compute(instance)
        return found
