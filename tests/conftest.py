"""Order the tests, and keep their garbage from slowing down later tests. tiers.py says when each test runs."""

import gc
import pkgutil
import zlib
from functools import cache
from importlib import import_module
from pathlib import Path

import pytest
from hypothesis import is_hypothesis_test

import onevalue
import tests.support.environment.determinism  # noqa: F401  # before any test module creates Hypothesis settings
from tests.support.garbage import freeze_heap

pytest_plugins = ["tests.tiers"]

TESTS = Path(__file__).parent
GC_THRESHOLDS = (50_000, 20, 100)


def pytest_configure() -> None:
    """Collect garbage less often: simulations allocate a lot."""
    gc.set_threshold(*GC_THRESHOLDS)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    items.sort(key=lambda item: _turn_of(item.path))


@cache
def _turn_of(path: Path) -> tuple[int, int]:
    """Run the tests for trial first, and mix the other files, in the same order every time.

    Trial spins the reactor for each test. pytest-twisted starts it for the first test function and leaves it running,
    so no trial test can follow.

    Each worker gets contiguous parts of the list, and all share the last part. So if all tests of the web UI were
    adjacent, every worker could run a browser at once, and starve the nodes.
    """
    relative = path.relative_to(TESTS)
    if relative.parts[0] in {"unit", "integration"}:
        return 0, 0
    return 1, zlib.crc32(relative.as_posix().encode())


def pytest_collection_finish(session: pytest.Session) -> None:
    # Before each test, trial resets every loaded module's warnings. So modules that no test needs slow all of them.
    if any(is_hypothesis_test(item.obj) for item in session.items):
        _import_whole_package()
    freeze_heap()


def _import_whole_package() -> None:
    """Hypothesis draws constants from the loaded modules, which must not vary by worker."""
    for module in pkgutil.walk_packages(onevalue.__path__, "onevalue."):
        if not module.name.endswith("__main__"):
            import_module(module.name)


def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> None:
    """Collect the garbage of each module's tests."""
    if nextitem is None or nextitem.path != item.path:
        freeze_heap()
