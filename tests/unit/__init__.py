"""Unit tests: trial TestCases without sockets or real clocks; run by trial and by pytest."""

import tests.support.environment.determinism  # noqa: F401  # trial has no conftest.py
