"""Test how a flag in flagd's format is switched to one value for everybody."""

import json
from typing import Any

from openfeature.evaluation_context import EvaluationContext
from twisted.trial.unittest import SynchronousTestCase

from onevalue.document.flag_documents import flag_warnings
from onevalue.document.flag_switch import switch, switched
from onevalue.document.values import Value
from onevalue.features.flags.evaluation import flags_of

ON: dict[str, Any] = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}
COLOURS: dict[str, Any] = {"state": "ENABLED", "variants": {"red": "#f00", "off": ""}, "defaultVariant": "off"}


CASES: list[tuple[dict[str, Any], Value, dict[str, Value]]] = [
    (ON, False, {"defaultVariant": "off"}),
    ({**ON, "targeting": {"if": [True, "on"]}}, False, {"defaultVariant": "off", "targeting": None}),
    ({**ON, "state": "DISABLED"}, False, {"state": "ENABLED", "defaultVariant": "off"}),
    (ON, "off", {"defaultVariant": "off"}),
    (COLOURS, "#f00", {"defaultVariant": "red"}),
    (COLOURS, "#00f", {"variants": {**COLOURS["variants"], "new": "#00f"}, "defaultVariant": "new"}),
    (ON, 1, {"variants": {"new": 1}, "defaultVariant": "new"}),
    ({**ON, "variants": {"": False, "on": True}}, True, {"defaultVariant": "on"}),
    ({"state": "ENABLED"}, False, {"variants": {"new": False}, "defaultVariant": "new"}),
]
"""Flags, what everybody is to get, and the members to set."""


class SwitchTests(SynchronousTestCase):
    """`switch`."""

    def test_everybody_gets_the_value(self) -> None:
        """It changes as little as possible, and leaves a flag without mistakes."""
        for flag, value, expected in CASES:
            assert switch(flag, value) == expected
            document: Value = {"flags": {"sale": switched(flag, value)}}
            assert flag_warnings(document) == []
            status, answer = flags_of(document)["sale"].evaluate(EvaluationContext("ann"))
            assert (status, json.loads(answer)["value"]) == (200, False if value == "off" else value)
