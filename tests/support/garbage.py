"""Keep the objects of earlier tests from slowing down later tests."""

import gc


def freeze_heap():
    """Collect garbage, and exempt the survivors from later collections, which would otherwise get slower and slower.

    Call this before you measure CPU time. Under trial, one collection could otherwise scan the objects of all tests.
    """
    gc.collect()
    gc.freeze()
