"""List the tests that runs of pytest and trial select. Collecting takes seconds, so pytest collects only once.

The argument is a JSON object, such as `{"mine": [["pytest", "tests", "-m", "slow"], ["twisted.trial", "tests.unit"]]}`.
The last line of the output is an object with the same keys, and with the names of the tests in trial's notation.
"""

import argparse
import json
import re
import sys

import pytest
from twisted.trial.runner import TestLoader

from tests.quick import tests_in


class Collection:
    """A pytest plugin that keeps all tests, and selects among them as another run of pytest would."""

    def __init__(self):
        self._markers = {}  # by node id

    def pytest_collection_finish(self, session):
        self._markers = {item.nodeid: {mark.name for mark in item.iter_markers()} for item in session.items}

    def selected_by(self, arguments):
        options = parse_selection(arguments)
        included = tuple(f"{path}/" for path in options.paths or options.testpaths)
        excluded = tuple(f"{path}/" for path in options.ignore)
        names = []
        for node_id, markers in self._markers.items():
            is_collected = node_id.startswith(included) and not node_id.startswith(excluded)
            if is_collected and all((marker in markers) == is_wanted for marker, is_wanted in options.markers):
                names.append(re.sub(r"/|(\.py)?::", ".", node_id))
        return names


def parse_selection(arguments):
    """Exit at an unknown option, because it might deselect tests."""
    parser = argparse.ArgumentParser(prog="pytest", allow_abbrev=False)
    parser.add_argument("paths", nargs="*")
    parser.add_argument("-o", dest="testpaths", type=parse_testpaths, default=[])
    parser.add_argument("--ignore", action="append", default=[])
    parser.add_argument("-m", dest="markers", type=parse_markers, default=[])
    for option in ("-n", "--dist", "--cov-report", "--cov-fail-under"):
        parser.add_argument(option)
    for option in ("--cov", "--cov-append"):
        parser.add_argument(option, action="store_true")
    return parser.parse_args(arguments)


def parse_testpaths(override):
    name, _, paths = override.partition("=")
    if name != "testpaths":
        raise ValueError(override)
    return paths.split()


def parse_markers(expression):
    """Parse a conjunction, such as `slow and not extended`. Return each marker with whether a test must have it."""
    terms = []
    for term in expression.split(" and "):
        marker = term.removeprefix("not ")
        if not marker.isidentifier():
            raise ValueError(expression)
        terms.append((marker, marker == term))
    return terms


def of_trial(arguments):
    names = [word for word in arguments if not word.startswith("-")]
    return [test.id() for test in tests_in(TestLoader().loadByNames(names, recurse=True))]


def main():
    collection = Collection()
    # Rewriting the assertions of all modules would take longer than the rest.
    status = pytest.main(["tests", "--collect-only", "-qq", "--assert=plain"], plugins=[collection])
    assert status == pytest.ExitCode.OK
    runners = {"pytest": collection.selected_by, "twisted.trial": of_trial}
    listed = {}
    for name, runs in json.loads(sys.argv[1]).items():
        listed[name] = [test for module, *arguments in runs for test in runners[module](arguments)]
    sys.stdout.write(f"\n{json.dumps(listed)}\n")


if __name__ == "__main__":
    main()
