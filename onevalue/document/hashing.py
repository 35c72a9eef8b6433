"""Hash a new version of a large text from its first changed block on. The result is always that of `tag_of`."""

import hashlib

from onevalue.document.values import TAG_LENGTH

BLOCK_SIZE = 128 * 1024  # each block releases the GIL, and may have to wait for it afterwards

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
