"""Avoid hashing the unchanged parts of a large text.

The writer of a new version hashes it from its first changed block on (`resume`). The result is always that of `tag_of`.
A node that repeats the edit hashes only the pages around it (`edit_checksum`).
"""

import hashlib

from onevalue.document.values import TAG_LENGTH, tag_of

BLOCK_SIZE = 128 * 1024  # each block releases the GIL, and may have to wait for it afterwards
PAGE_SIZE = 8 * 1024

type Checkpoints = "tuple[hashlib._Hash, ...]"  # noqa: SLF001  # only the stubs name this type
"""The state of SHA-256 after each of a text's first blocks. Threads share them, so only copies are updated."""


def still_valid(checkpoints: Checkpoints, old: bytes, new: bytes) -> Checkpoints:
    """Return those checkpoints of `old` that also hold for `new`."""
    for index in range(len(checkpoints)):
        start = index * BLOCK_SIZE
        if not new.startswith(memoryview(old)[start : start + BLOCK_SIZE], start):
            return checkpoints[:index]
    return checkpoints


def resume(checkpoints: Checkpoints, text: bytes) -> tuple[str, Checkpoints]:
    """Return a text's tag, and all its checkpoints."""
    hashed = checkpoints[-1].copy() if checkpoints else hashlib.sha256()
    rest = memoryview(text)[len(checkpoints) * BLOCK_SIZE :]
    while len(rest) >= BLOCK_SIZE:
        hashed.update(rest[:BLOCK_SIZE])
        checkpoints += (hashed.copy(),)
        rest = rest[BLOCK_SIZE:]
    hashed.update(rest)
    return hashed.hexdigest()[:TAG_LENGTH], checkpoints


def edit_checksum(old: bytes, new: bytes, label: str) -> str:
    """Return a hash of a label, and of what `new` has between the start and the end that it shares with `old`.

    For one `old`, equal checksums mean equal versions of `new`. Return "" if that would save little: the text is small,
    or its changes are far apart. Nodes of all releases must compute the same result.
    """
    if len(new) <= BLOCK_SIZE:
        return ""
    view = memoryview(new)
    start = 0
    while start + PAGE_SIZE <= len(new) and old.startswith(view[start : start + PAGE_SIZE], start):
        start += PAGE_SIZE
    end = len(new)
    old_end = len(old)
    while end - PAGE_SIZE >= start and old.endswith(view[end - PAGE_SIZE : end], start, old_end):
        end -= PAGE_SIZE
        old_end -= PAGE_SIZE
    if end - start > BLOCK_SIZE:
        return ""
    return tag_of(b"%b %d %d %b" % (label.encode(), start, old_end, new[start:end]))
