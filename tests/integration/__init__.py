"""Integration tests: trial TestCases that need sockets, threads, child processes or the real reactor."""

import tests.support.environment.determinism  # noqa: F401  # trial has no conftest.py
