"""Users filter logs by namespace, and Twisted derives that from the module of the class that logs."""

import inspect
import pkgutil
from importlib import import_module
from pathlib import Path

import pytest
from twisted.logger import Logger
from twisted.trial.unittest import SynchronousTestCase

import onevalue
from onevalue.common.monitoring.logs import StableLogger

RELEASED = Path(__file__).parents[1] / "data" / "log_namespaces.txt"


def todays_namespaces():
    for found in pkgutil.walk_packages(onevalue.__path__, "onevalue."):
        if found.name.endswith(("__main__", ".plots")):  # plots need an extra
            continue
        for _, owner in inspect.getmembers(import_module(found.name), inspect.isclass):
            for name in ("log", "_log"):
                logger = getattr(owner, name, None)
                if isinstance(logger, Logger):
                    yield logger.namespace


class NamespaceTests(SynchronousTestCase):
    @pytest.mark.slow
    def test_classes_keep_their_released_namespaces(self):
        lost = set(RELEASED.read_text(encoding="utf-8").split()) - set(todays_namespaces())
        assert lost == set(), "give each class that has moved a StableLogger"

    def test_a_stable_logger_keeps_its_namespace_and_names_its_source(self):
        events = []

        class Moved:
            log = StableLogger(namespace="onevalue.before.Moved", observer=events.append)

        source = Moved()
        source.log.info("hello")
        [event] = events
        assert event["log_namespace"] == "onevalue.before.Moved"
        assert event["log_source"] is source
