"""The targets by name, and how to run, time and replay one input. This module must not import atheris."""

import importlib
import time
from collections.abc import Callable
from dataclasses import dataclass

NAMES = ("packets", "streams", "node", "reads", "rpc", "redis")

SLOW_S = 0.05
"""An input that takes more CPU seconds than this is a finding, since it would stall the reactor."""

_TRIES = 3  # the first may warm caches up or meet the garbage collector


@dataclass(frozen=True)
class Target:
    """A fuzz target.

    Attributes:
        run: accepts any input, and raises if an invariant is violated.
        seeds: the seed corpus.
        size_max: the maximum input size in bytes.
    """

    run: Callable[[bytes], None]
    seeds: Callable[[], list[bytes]]
    size_max: int


class SlowError(Exception):
    """An input exceeded the time limit on every attempt."""


def load(name: str) -> Target:
    """The target of this name; what it tests is imported only now, so that it can be instrumented."""
    target: Target = importlib.import_module(f"tests.fuzz.fuzz_{name}").TARGET
    return target


def run_timed(target: Target, data: bytes, slow_s: float = SLOW_S) -> float:
    """Run the input, and return its CPU time in seconds. Raise SlowError if that exceeds `slow_s`."""
    best = slow_s
    for _ in range(_TRIES):
        begun = time.process_time()
        target.run(data)
        best = time.process_time() - begun
        if best <= slow_s:
            return best
    raise SlowError(f"{best * 1000:.0f} ms, and {slow_s * 1000:.0f} ms is the most")
