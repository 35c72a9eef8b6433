"""Porcupine accepts the history of a strict cluster under faults, and rejects that of the default mode."""

import shutil
from contextlib import ExitStack

import pytest

from tests.drills.history import INITIAL_VALUE, Operation, is_linearizable
from tests.drills.strict import Drill
from tests.lab import network
from tests.support.skips import skip_if_missing

PAUSE_MAX_S = 0.1  # Porcupine's memory grows with the square of a history's length
OPERATIONS_MIN = 50


@pytest.fixture(autouse=True)
def _needs_go():
    skip_if_missing(None if shutil.which("go") else "no go: install Debian's package golang-go")


def run_drill(directory, *, is_strict):
    skip_if_missing(network.why_not())
    with ExitStack() as stack:
        drill = Drill(directory, stack, seed=1, is_strict=is_strict)
        drill.run(drill.faults, PAUSE_MAX_S)
    completed = [operation for operation in drill.history if operation.return_ns is not None]
    assert sum(not operation.is_write for operation in completed) >= OPERATIONS_MIN
    assert sum(operation.expected is not None for operation in completed) >= OPERATIONS_MIN
    return drill


@pytest.mark.alone
def test_a_strict_cluster_is_linearizable(tmp_path):
    drill = run_drill(tmp_path, is_strict=True)
    assert is_linearizable(drill.history)
    assert drill.checker.violations == []


@pytest.mark.alone
def test_the_default_mode_is_not(tmp_path):
    assert not is_linearizable(run_drill(tmp_path, is_strict=False).history)


def read(value, call_ns, return_ns):
    return Operation(is_write=False, value=value, call_ns=call_ns, return_ns=return_ns)


def write(value, call_ns, return_ns, expected=None):
    return Operation(is_write=True, value=value, call_ns=call_ns, return_ns=return_ns, expected=expected)


LEGAL = {
    "an old value during a write": [write("a", 1, 4), read(INITIAL_VALUE, 2, 3)],
    "an unknown write takes effect late": [write("a", 1, None), write("b", 2, 3), read("a", 4, 5)],
    "only a condition saw an unknown write": [write("a", 1, None), write("b", 2, 3, expected="a")],
}
ILLEGAL = {
    "a stale read": [write("a", 1, 2), read(INITIAL_VALUE, 3, 4)],
    "a refused write takes effect": [read("a", 1, 2)],
    "a condition has two winners": [write("a", 1, 2), write("b", 3, 4, expected="a"), write("c", 3, 4, expected="a")],
    "an unknown write ignores its condition": [write("a", 1, None, expected="b"), read("a", 2, 3)],
    "an unknown write takes effect twice": [write("a", 1, None), read("a", 2, 3), write("b", 4, 5), read("a", 6, 7)],
}


@pytest.mark.parametrize("name", LEGAL)
def test_the_model_accepts(name):
    assert is_linearizable(LEGAL[name])


@pytest.mark.parametrize("name", ILLEGAL)
def test_the_model_rejects(name):
    assert not is_linearizable(ILLEGAL[name])
