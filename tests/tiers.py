"""A pytest plugin for the three tiers of tests, which CONTRIBUTING.md describes.

The make targets select a tier by directory and marker. This plugin adds the markers that follow from a test's kind. In
CI, it lists the tests that are too costly for their tier. That list fails nothing, because machines differ.
"""

import os

import pytest
from hypothesis import is_hypothesis_test

QUICK_TIME_MAX_S = 3
SLOW_TIME_MAX_S = 15
"""Also for the smoke tests."""
END_TO_END_TIME_MAX_S = 30


def pytest_itemcollected(item: pytest.Item) -> None:
    if is_hypothesis_test(item.obj):
        item.add_marker("slow")
    if item.get_closest_marker("alone"):
        item.add_marker("extended")


def time_max_s(path: str, markers: set[str]) -> float:
    """Return the wall time that a test may take beside others on two cores, before it belongs in the next tier."""
    if "extended" in markers:
        return float("inf")
    if path.startswith("tests/e2e/smoke/"):
        return SLOW_TIME_MAX_S
    if not path.startswith(("tests/unit/", "tests/integration/")):
        return END_TO_END_TIME_MAX_S
    if "slow" in markers:
        return SLOW_TIME_MAX_S
    return QUICK_TIME_MAX_S


def pytest_terminal_summary(terminalreporter):
    if not os.environ.get("CI"):
        return
    lines = []
    for report in terminalreporter.stats.get("passed", ()):
        limit_s = time_max_s(report.nodeid, set(report.keywords))
        if report.duration > limit_s:
            lines.append(f"{report.duration:5.1f} s instead of {limit_s} s: {report.nodeid}")
    if lines:
        terminalreporter.section("too costly for their tier (not a failure)")
        terminalreporter.line("\n".join(sorted(lines, reverse=True)))
