"""List the tests that runs of pytest and trial select. One process serves all runs, so it imports each module once.

The argument is a JSON object, such as `{"mine": [["pytest", "-m", "slow"], ["twisted.trial", "tests.unit"]]}`.
The last line of the output is an object with the same keys, and with the names of the tests in trial's notation.
"""

import json
import re
import sys

import pytest
from twisted.trial.runner import TestLoader

from tests.quick import tests_in


class Listener:
    def __init__(self):
        self.names = []

    def pytest_collection_finish(self, session):
        self.names = [re.sub(r"/|(\.py)?::", ".", item.nodeid) for item in session.items]


def of_pytest(arguments):
    listener = Listener()
    status = pytest.main([*arguments, "--collect-only", "-qq", "-n", "0", "--no-cov"], plugins=[listener])
    assert status in {pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED}
    return listener.names


def of_trial(arguments):
    names = [word for word in arguments if not word.startswith("-")]
    return [test.id() for test in tests_in(TestLoader().loadByNames(names, recurse=True))]


def main():
    runners = {"pytest": of_pytest, "twisted.trial": of_trial}
    listed = {}
    for name, runs in json.loads(sys.argv[1]).items():
        listed[name] = [test for module, *arguments in runs for test in runners[module](arguments)]
    sys.stdout.write(f"\n{json.dumps(listed)}\n")


if __name__ == "__main__":
    main()
