"""Tell a number from a version. As numbers, 2.10 is below 2.9, and the string "2.9" cannot be compared at all."""

import re
from contextlib import suppress

from onevalue.common.errors import RemoteProtocolError
from onevalue.document.values import canonical, parse_json
from onevalue.flags.audiences.comparisons import version_of

_DECIMAL = re.compile(r"-?(0|[1-9][0-9]{0,14})(\.[0-9]{1,15})?")


def exact_number(text: str) -> float | None:
    """Return the number that is spelled exactly so. `2.10` is not, and is probably a version."""
    with suppress(RemoteProtocolError):
        number = parse_json(text.encode())
        if isinstance(number, int | float) and not isinstance(number, bool) and canonical(number).decode() == text:
            return number
    return None


def is_decimal(text: str) -> bool:
    return _DECIMAL.fullmatch(text) is not None


def names_version(attribute: str) -> bool:
    return "version" in attribute.lower()


def resembles_version(text: str) -> bool:
    """`17.4` and `0.9.1` do, but neither `17` nor the share `0.5`."""
    is_share = text.startswith("0.") and is_decimal(text)
    return "." in text and not is_share and version_of(text) is not None
