"""Spare the search for garbage where there is none."""

import gc
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def uncollected() -> Iterator[None]:
    """Collect no garbage in a block whose many new objects stay, such as one that loads modules."""
    collecting = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if collecting:
            # Both together make the new objects old. Else the next two collections would look at them all.
            gc.freeze()
            gc.unfreeze()
            gc.enable()
