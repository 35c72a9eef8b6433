"""A release that git does not have skips a test, but never in CI."""

import os
from unittest import SkipTest

import pytest
from twisted.trial.unittest import SynchronousTestCase

from tests.lab.releases import code_of, file_of, is_importable, module_of

MISSING = "0" * 40
READERS = (lambda: code_of(MISSING), lambda: file_of(MISSING, "setup.py"), lambda: module_of(MISSING, "store"))


class MissingReleaseTests(SynchronousTestCase):
    def test_it_skips_a_test(self):
        self.patch(os, "environ", {**os.environ, "CI": ""})
        for read in READERS:
            with pytest.raises(SkipTest, match="git fetch --unshallow"):
                read()

    def test_it_is_an_error_in_ci(self):
        self.patch(os, "environ", {**os.environ, "CI": "true"})
        with pytest.raises(LookupError, match="git fetch --unshallow"):
            is_importable("1" * 40)  # another commit, because the result is cached
