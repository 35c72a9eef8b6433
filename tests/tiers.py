"""A pytest plugin that adds the markers by which the checks select their tests. CONTRIBUTING.md describes the checks.

In CI, it also lists the tests that are too costly for their tier. That list fails nothing, because machines differ.
"""

import os
from pathlib import Path

import pytest
from hypothesis import is_hypothesis_test

IN_CI = frozenset((Path(__file__).parent / "e2e/in_ci.txt").read_text("utf-8").splitlines())
"""The end-to-end tests of CI, as node ids. An id without parameters stands for all of them."""

QUICK_TIME_MAX_S = 3
SLOW_TIME_MAX_S = 15


def pytest_itemcollected(item: pytest.Item) -> None:
    if is_hypothesis_test(item.obj):
        item.add_marker("slow")
        item.add_marker("seeded")
    if item.nodeid in IN_CI or item.nodeid.partition("[")[0] in IN_CI:
        item.add_marker("ci")


def pytest_terminal_summary(terminalreporter):
    if not os.environ.get("CI"):
        return
    lines = []
    for report in terminalreporter.stats.get("passed", ()):
        limit_s = SLOW_TIME_MAX_S if "slow" in report.keywords else QUICK_TIME_MAX_S
        if report.nodeid.startswith(("tests/unit/", "tests/integration/")) and report.duration > limit_s:
            lines.append(f"{report.duration:5.1f} s instead of {limit_s} s: {report.nodeid}")
    if lines:
        terminalreporter.section("too costly for their tier (not a failure)")
        terminalreporter.line("\n".join(sorted(lines, reverse=True)))
