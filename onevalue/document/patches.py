"""Delta-encode a value, so that a small change to a large document is small to send and to store.

The format extends JSON merge patch (RFC 7396), which can neither store null nor change part of an array:

    {"key": PATCH}            patch keys of an object
    null                      remove the key
    [VALUE]                   replace with VALUE, which is taken literally
    [START, COUNT, ITEMS]     replace COUNT elements of an array, from index START, with the array ITEMS
    any other scalar          replace with that scalar
"""

from onevalue.common.errors import RemoteProtocolError
from onevalue.document.diffs import common_prefix_length, differing_names
from onevalue.document.values import Value, is_same


def make_patch(old: Value, new: Value) -> Value:
    """Return a patch that turns `old` into `new`. The patch is nested at least as deeply as any value that it adds."""
    match old, new:
        case dict(), dict():
            return {
                key: make_patch(old.get(key), new[key]) if key in new else None
                for key in differing_names(new, old)
                if key not in old or key not in new or not is_same(old[key], new[key])
            }
        case list(), list():
            start = common_prefix_length(old, new, is_same)
            end = common_prefix_length(old[start:][::-1], new[start:][::-1], is_same)
            return [start, len(old) - start - end, new[start : len(new) - end]]
        case _:
            return [new] if new is None or isinstance(new, dict | list) else new


def apply_patch(old: Value, patch: Value) -> Value:
    """Return `old` with a patch applied. Neither argument is modified.

    Raises:
        RemoteProtocolError: the patch is malformed, or was made for a value of another shape.
    """
    match patch, old:
        case dict(), dict():
            result = dict(old)
            for key, change in patch.items():
                if change is None:
                    result.pop(key, None)
                else:
                    result[key] = apply_patch(old.get(key), change)
            return result
        case [int(start), int(count), list(items)], list():
            return [*old[:start], *items, *old[start + count :]]
        case [value], _:
            return value
        case str() | int() | float(), _:
            return patch
        case _:
            raise RemoteProtocolError("the patch does not match its base")
