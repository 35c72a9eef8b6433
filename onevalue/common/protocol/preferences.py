"""The header `Prefer` (RFC 7240), by which a writer does without the document in the response.

A node may ignore a preference, as those of 0.15 do. So a client must accept both forms of the response.
"""

import re

PREFER_HEADER = "Prefer"
APPLIED_HEADER = "Preference-Applied"
RETURN_MINIMAL = "return=minimal"

_PREFERENCE = re.compile(r'(?:"(?:[^"\\]|\\.)*"?|[^",])+')  # a comma in a quoted string does not end it


def prefers_minimal(header: str) -> bool:
    """Return whether a list such as `wait=5, return=minimal` has that preference. Only the first `return` counts."""
    for preference in _PREFERENCE.findall(header):
        without_parameters, _, _ = preference.partition(";")
        name, _, value = without_parameters.partition("=")
        if name.strip().lower() == "return":
            return value.strip() in {"minimal", '"minimal"'}
    return False
