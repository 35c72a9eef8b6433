"""Order the tests, divide them between `make test` and `make test-all`, and measure the coverage of the fast ones."""

import gc
from pathlib import Path

import pytest

import tests.support.determinism  # noqa: F401  # before any test module creates Hypothesis settings

GC_THRESHOLDS = (50_000, 20, 100)


def _is_trial(item: pytest.Item) -> bool:
    return item.path.relative_to(Path(__file__).parent).parts[0] in {"unit", "integration"}


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Trial spins the reactor for each unit test that needs it; pytest-twisted starts it once and lets it run.

    It does so for the first test that is a function, whatever that needs. So trial cannot come second. After the unit
    tests come the long ones: a long test at the end would run alone.
    """
    items.sort(key=lambda item: (not _is_trial(item), item.get_closest_marker("long") is None))


def pytest_collection_finish() -> None:
    """Exempt the collected tests from garbage collection, and collect less often: simulations allocate a lot."""
    gc.collect()
    gc.freeze()
    gc.set_threshold(*GC_THRESHOLDS)


def pytest_itemcollected(item: pytest.Item) -> None:
    """Mark every test outside tests/unit and tests/integration as slow, unless it is a smoke test."""
    if not _is_trial(item):
        item.add_marker("no_cover")  # coverage finds no other lines there, and makes simulations four times as slow
        if item.get_closest_marker("smoke") is None:
            item.add_marker("slow")


@pytest.hookimpl(tryfirst=True)
def pytest_sessionstart(session: pytest.Session) -> None:
    """End the first of two measurements that pytest-cov starts in each process of pytest-xdist.

    Nobody reads the first one. But it would go on whenever the second pauses for a test with the mark `no_cover`, and
    make that test three times as long.
    """
    coverage = session.config.pluginmanager.getplugin("_cov")
    if hasattr(session.config, "workerinput") and coverage is not None and coverage.cov_controller is not None:
        coverage.cov_controller.pause()
