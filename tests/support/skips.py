"""Skip conditions: slow tests, and missing prerequisites."""

import os
from collections.abc import Callable
from typing import Any, TypeVar
from unittest import SkipTest

import pytest

from tests.lab.releases import RELEASES

LATEST_IN_CI = [*(pytest.param(release, marks=pytest.mark.extended) for release in RELEASES[:-2]), *RELEASES[-2:]]
"""All releases as parameters of a test. CI runs only the last two."""

_Test = TypeVar("_Test", bound=Callable[..., Any])


def takes_long(test: _Test) -> _Test:
    """Leave a unit test or class to `make test-all`, and run it without coverage, which would quadruple its time."""
    marked: _Test = pytest.mark.slow(pytest.mark.no_cover(test))
    return marked


def skip_if_missing(missing: str | None) -> None:
    """Skip the test if this machine lacks what `missing` names. Fail in CI instead, unless only root is missing."""
    if missing is None:
        return
    if os.environ.get("CI") and (os.geteuid() == 0 or "root" not in missing):
        pytest.fail(missing)
    raise SkipTest(missing)  # trial would report pytest's own exception as an error
