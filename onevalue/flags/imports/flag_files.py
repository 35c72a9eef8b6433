"""Parse a file of flags without a cluster, for tests and development. It means what it would to `onevalue apply`."""

from collections.abc import Callable
from typing import Any

from onevalue.common.errors import InputError, NoJsonError, RemoteProtocolError
from onevalue.document.formats.conversion import SOURCE_SIZE_MAX, Typing, json_of
from onevalue.document.paths import ABSENT
from onevalue.document.values import VALUE_SIZE_MAX, Value, parse_value, type_name
from onevalue.flags.imports.unconverted import refuse_large_unconverted, refuse_unconverted


def parse_flag_file(data: bytes, name: str, warn: Callable[[str], object], stored: Any = ABSENT) -> dict[str, Value]:
    """Raise InputError, with the file's name and the line, unless it holds an object.

    `stored` is the document whose types decide what an ambiguous literal, such as `off`, means.
    """
    if len(data) > SOURCE_SIZE_MAX:
        refuse_large_unconverted(data, name)
        raise InputError(f"{name} exceeds {SOURCE_SIZE_MAX} bytes")

    def warn_of(literal: NoJsonError) -> None:
        warn(f"{name}, line {literal.line}: {literal.what}")

    try:
        value = parse_value(json_of(data, name, Typing(lambda: stored, warn_of, assumes_numbers=True)), VALUE_SIZE_MAX)
    except NoJsonError as error:
        raise InputError(error.in_file(name)) from None
    except RemoteProtocolError as error:
        refuse_large_unconverted(data, name)
        raise InputError(f"{name}: {error}") from None
    except ModuleNotFoundError as error:
        raise InputError(f"{name} is YAML, which needs `pip install 'onevalue-client[yaml]'`") from error
    if not isinstance(value, dict):
        raise InputError(f"{name} has no flags: it is {type_name(value)}, not an object")
    refuse_unconverted(value, name)
    return value
