"""Leave out the tests of older releases, and those whose prerequisites are missing."""

import os
from unittest import SkipTest

import pytest

from tests.lab.releases import RELEASES

LATEST_IN_CI = [*(pytest.param(release, marks=pytest.mark.extended) for release in RELEASES[:-2]), *RELEASES[-2:]]
"""All releases as parameters of a test. CI runs only the last two."""


def skip_if_missing(missing: str | None) -> None:
    """Skip the test if this machine lacks what `missing` names. Fail in CI instead, unless only root is missing."""
    if missing is None:
        return
    if os.environ.get("CI") and (os.geteuid() == 0 or "root" not in missing):
        pytest.fail(missing)
    raise SkipTest(missing)  # trial would report pytest's own exception as an error
