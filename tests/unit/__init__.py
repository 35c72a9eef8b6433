"""Unit tests: trial TestCases with virtual clocks; run by trial and by pytest."""

from hypothesis import settings

# The duration of an example depends on the machine's load, so it must not fail a test.
settings.register_profile("onevalue", deadline=None)
settings.load_profile("onevalue")
