"""The plugin that gives `twistd onevalue`."""

from typing import Any

from twisted.application.service import ServiceMaker

from onevalue.common.garbage import uncollected


class _Node(ServiceMaker):
    @property
    def options(self) -> Any:
        with uncollected():  # this loads all modules of a node
            return super().options


onevalue = _Node(
    "OneValue",
    "onevalue.tap",
    "A node of a distributed one-value database.",
    "onevalue",
)
