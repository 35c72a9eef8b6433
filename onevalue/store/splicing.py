"""Encode a large document after a small change, by editing the JSON of its previous version."""

from onevalue.document.diffs import differing_names
from onevalue.document.values import Value, canonical

SPLICED_KEYS_MAX = 32
"""The most keys or elements of a container that is encoded again. Above it, encoding everything is cheaper."""


def spliced_json(text: bytes, old: Value, new: Value) -> bytes | None:
    """Return the canonical JSON of `new`, given that of `old` in `text`; None if it must be encoded whole.

    If all changes lie on one path, the old `"key":value` of each step occurs in `text`. If that substring occurs only
    once, it must be the place to edit.
    """
    if not (isinstance(old, dict) and isinstance(new, dict) and len(old) == len(new)):
        return None
    names = differing_names(new, old)
    if len(names) != 1:
        return None
    [key] = names
    before = old[key]
    if (edited := spliced_json(text, before, new[key])) is not None:
        return edited
    if isinstance(before, dict | list) and len(before) > SPLICED_KEYS_MAX:
        return None
    prefix = canonical(key) + b":"
    fragment = prefix + canonical(before)
    start = text.find(fragment)
    if text.find(fragment, start + 1) >= 0:
        return None
    return b"".join((text[:start], prefix, canonical(new[key]), text[start + len(fragment) :]))
