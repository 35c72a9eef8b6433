"""What a condition needs from the code that checks a flag."""

from collections.abc import Mapping

from onevalue.flags.audiences.spellings import attribute_text

Attributes = Mapping[str, object]


class AttributeIndex:
    """An attribute's value, or the elements of its list, in the forms that `Listed` compares."""

    def __init__(self, attribute: object) -> None:
        self.attribute = attribute
        elements = attribute if isinstance(attribute, list) else [attribute]
        self.numbers = {element for element in elements if isinstance(element, float)}
        self.strings = {attribute_text(element) for element in elements if not isinstance(element, float | list)}


class Caller:
    """One whose attributes are JSON, and who needs no reports. The Python client has a subclass."""

    def convert(self, attribute: object) -> object:
        """Turn an attribute of a program's own type, such as an enum, into one of JSON's."""
        return attribute

    def index_of(self, _attribute: object, /) -> AttributeIndex | None:
        """Return None unless an index pays off. For one check, a scan is faster."""
        return None

    def note_unusable(self, attribute: str, found: object) -> None:
        """Learn that a condition needed an attribute that is missing, or that it cannot compare."""


class RecordingCaller(Caller):
    def __init__(self) -> None:
        self.unusable: dict[str, object] = {}

    def note_unusable(self, attribute: str, found: object) -> None:
        self.unusable[attribute] = found


class IndexingCaller(Caller):
    """Checks many flags for one context, and reads each attribute only once, however large it is."""

    def __init__(self) -> None:
        self._indexes: dict[int, AttributeIndex] = {}  # each keeps its attribute alive, so no id is reused

    def index_of(self, attribute: object, /) -> AttributeIndex:
        if id(attribute) not in self._indexes:
            self._indexes[id(attribute)] = AttributeIndex(attribute)
        return self._indexes[id(attribute)]


PLAIN_CALLER = Caller()


def is_missing(found: object) -> bool:
    """Return whether an attribute has no value. Forms, headers and Go's structs spell that as an empty string."""
    if type(found) is str:
        return not found
    return found is None or is_nan(found) or found == ""


def is_nan(found: object) -> bool:
    """Return whether an object is NaN of any type, or another gap in a data frame: NaT or NA."""
    try:
        return bool(found != found)  # noqa: PLR0124  # only these differ from themselves
    except TypeError, ArithmeticError:  # pandas.NA and Decimal("sNaN") refuse the comparison
        return True
    except ValueError:  # an array has compared its elements
        return False
