"""Tests of OneValue."""

import os

# No test may write into the real home, or remember the flags of another test. Processes get a home of their own.
os.environ["ONEVALUE_CACHE_DIR"] = "no"
