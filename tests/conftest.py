"""Order the tests, divide them between `make test` and `make test-all`, and measure the coverage of the fast ones."""

import gc
import pkgutil
import re
import zlib
from collections.abc import Generator
from contextlib import suppress
from functools import cache
from importlib import import_module
from pathlib import Path

import pytest
from hypothesis import is_hypothesis_test

import onevalue
import tests.support.environment.determinism  # noqa: F401  # before any test module creates Hypothesis settings
from tests.support.garbage import freeze_heap

TESTS = Path(__file__).parent
GC_THRESHOLDS = (50_000, 20, 100)


@cache
def _is_trial(path: Path) -> bool:
    return path.relative_to(TESTS).parts[0] in {"unit", "integration"}


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> Generator[None, object, object]:
    # If its plugin sees a property test, Hypothesis parses all our modules for constants, even if -m deselects it next.
    if config.option.markexpr.endswith(" and not hypothesis"):
        items[:] = [item for item in items if not is_hypothesis_test(item.obj)]
    result = yield
    items.sort(key=_order)
    return result


def _order(item: pytest.Item) -> tuple[bool, bool, int]:
    """Run trial tests first, then the long ones, which would otherwise run alone at the end.

    Trial spins the reactor for each test. pytest-twisted starts it for the first test function and leaves it running,
    so no trial test can follow.
    """
    return not _is_trial(item.path), item.get_closest_marker("long") is None, _turn_of(item.path)


@cache
def _turn_of(path: Path) -> int:
    """Mix the end-to-end files, in the same order every time.

    Each worker gets a contiguous part of the list, and helps the slowest at the end. So if all tests of the web UI were
    adjacent, every worker would finally run a browser at once, and starve the nodes.
    """
    relative = path.relative_to(TESTS)
    if relative.parts[0] != "e2e":
        return 0
    return zlib.crc32(relative.as_posix().encode())


def pytest_configure() -> None:
    """Collect garbage less often: simulations allocate a lot."""
    gc.set_threshold(*GC_THRESHOLDS)


def pytest_collection(session: pytest.Session) -> None:
    """Have each worker of a whole `make test` import its share of the tests first, and so compile it for the others.

    Workers collect in the same order. In a new clone, each would otherwise rewrite the assertions of every module.
    """
    config = session.config
    is_whole = config.args_source is pytest.Config.ArgsSource.TESTPATHS
    if not (hasattr(config, "workerinput") and is_whole and config.option.markexpr.startswith("not slow")):
        return
    number = int(config.workerinput["workerid"].removeprefix("gw"))
    paths = sorted(filter(_is_trial, TESTS.rglob("test_*.py")))
    for path in paths[number :: config.workerinput["workercount"]]:
        with suppress(Exception):  # collection imports the module again, and reports the error
            import_module(".".join(path.relative_to(TESTS.parent).with_suffix("").parts))


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Do not even import a module whose tests are all deselected. Each worker would spend seconds on those."""
    if TESTS not in collection_path.parents or not collection_path.match("test_*.py"):
        return None
    is_trial, selected = _is_trial(collection_path), config.option.markexpr
    if selected.startswith("not slow") and not is_trial:
        return b"smoke" not in collection_path.read_bytes() or None
    if selected.startswith("slow and") and is_trial:
        return not re.search(rb"takes_long|mark\.slow", collection_path.read_bytes()) or None
    return None


def pytest_collection_finish(session: pytest.Session) -> None:
    # Before each test, trial resets every loaded module's warnings. So modules that no test needs slow all of them.
    if any(item.get_closest_marker("hypothesis") for item in session.items):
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


def pytest_itemcollected(item: pytest.Item) -> None:
    """Mark every test outside tests/unit and tests/integration as slow, unless it is a smoke test."""
    if not _is_trial(item.path):
        item.add_marker("no_cover")  # coverage finds no other lines there, and makes simulations four times as slow
        if item.get_closest_marker("smoke") is None:
            item.add_marker("slow")


@pytest.hookimpl(tryfirst=True)
def pytest_sessionstart(session: pytest.Session) -> None:
    """Stop the first of the two measurements that pytest-cov starts in each pytest-xdist worker.

    It is never read, but it would resume whenever the second pauses for a `no_cover` test, and triple that test's time.
    """
    coverage = session.config.pluginmanager.getplugin("_cov")
    if hasattr(session.config, "workerinput") and coverage is not None and coverage.cov_controller is not None:
        coverage.cov_controller.pause()
