"""The seed of all random tests. It is 0, unless the variable SEED gives another, as in `make search`."""

import os
from contextlib import contextmanager
from functools import wraps
from unittest import SkipTest

import hypothesis
from hypothesis.stateful import run_state_machine_as_test

SEED = int(os.environ.get("SEED", "0"))


def seeds(count):
    """Return the seeds for a test with the marker `seeded`."""
    return range(SEED, SEED + count)


def given(*strategies, **named_strategies):
    """Like Hypothesis's `given`, but the examples follow from SEED, and a failure shows both under any runner."""

    def decorate(test):
        checked = hypothesis.seed(SEED)(hypothesis.given(*strategies, **named_strategies)(test))  # noqa: TID251

        @wraps(checked)
        def explained(*arguments, **keywords):
            with _explaining_failure():
                checked(*arguments, **keywords)

        explained.__dict__ = checked.__dict__  # so that an outer @settings or @example still reaches Hypothesis
        return explained

    return decorate


def run_machine(machine, settings):
    """Run a state machine of Hypothesis, as `given` runs a property."""
    with _explaining_failure():
        run_state_machine_as_test(hypothesis.seed(SEED)(machine), settings=settings)


@contextmanager
def _explaining_failure():
    """Hypothesis puts the example into the exception's notes, but trial prints only the message."""
    try:
        yield
    except SkipTest:
        raise
    except Exception as error:
        causes = error.exceptions if isinstance(error, ExceptionGroup) else [error]
        lines = [f"the property fails with SEED={SEED}"]
        for cause in causes:
            lines += [repr(cause), *getattr(cause, "__notes__", ())]
        raise AssertionError("\n".join(lines)).with_traceback(causes[0].__traceback__) from error
