"""Whatever people do with customers' names in the page's forms, no other visitor gets those names by OFREP.

The names of flags and variants are public, so those that people type here have no mark.
"""

import json
import re
from random import Random

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.document.paths import find
from onevalue.document.values import canonical
from onevalue.features.web_ui.edits.exception_edits import EXCEPTION_ACTIONS
from onevalue.features.web_ui.edits.flag_edits import FLAG_ACTIONS
from tests.support.features.page_node import PageNode
from tests.support.flags.ofrep import evaluate_flag

MARK = "zqx"
FORMS = (*FLAG_ACTIONS, *EXCEPTION_ACTIONS, "remove", "on", "off", "keep", "end")
VISITOR = json.dumps({"context": {"targetingKey": "visitor", "org": "other", "email": "v@other.example"}})


class Operator:
    """Fills in the forms of one group at random. Each method that is named after one returns its path and its text."""

    def __init__(self, seed, group):
        self.random = Random(seed)
        self.group = group
        self.node = PageNode({group: {"mb": 25, "theme": "light", "sale": True}}, options=["--ofrep"])
        self.entries = []
        self.pins = []
        self.parents = []

    def submit(self, action):
        """Return whether the form has changed anything."""
        request = getattr(self, action)()
        if request is None:
            return False
        path, form = request
        response = self.node.preview(action, path, form if isinstance(form, str) else json.dumps(form))
        assert response.status < 500
        if response.status != 200 or response.json.get("patch") == "{}":
            return False
        is_trial = action in {"include", "keep_out", "exception"} and self.random.random() < 0.5
        return self.node.write_reviewed(response.json, 20 if is_trial else None) == 200

    def _customer(self):
        return self.random.choice(["{}{}", "jo@{}{}.example", "{} {} Inc."]).format(MARK, self.random.randrange(99))

    def _entry(self):
        segments = sorted(self._keys.get("segments", ()))
        if segments and self.random.random() < 0.2:
            return f"segments={self.random.choice(segments)}"
        return f"{self.random.choice(['users', 'org'])}={self._customer()}"

    def _rule(self):
        attribute = self.random.choice(["users", "org", "email"])
        operator = self.random.choice(["", "starts_with", "ends_with"])
        return {"conditions": [{"attribute": attribute, "operator": operator, "values": [self._customer()]}]}

    def _audience(self):
        return self.random.choice([{"entries": [self._entry()]}, {"rule": self._rule()}])

    @property
    def _keys(self):
        return self.node.value[self.group]

    def _flags(self):
        return sorted(self._keys.keys() - {"mb", "theme", "segments", "exceptions"}) or ["sale"]

    def _flag(self):
        return f".{self.group}.{self.random.choice(self._flags())}"

    def _flag_or_segment(self):
        segments = [f"segments.{name}" for name in sorted(self._keys.get("segments", ()))]
        return f".{self.group}.{self.random.choice(self._flags() + segments)}"

    def create(self):
        return f".{self.group}.flag{self.random.randrange(99)}", {**self._audience(), "owner": self._customer()}

    def create_segment(self):
        return f".{self.group}.segments.{MARK}{self.random.randrange(99)}", self._audience()

    def label(self):
        return self._flag(), {"description": self._customer(), "owner": self._customer()}

    def percent(self):
        return self._flag_or_segment(), "100%"

    def split(self):
        return self._flag(), {"weights": "a=50,b=50"}

    def pin(self):
        flags = [flag for flag in self._flags() if find(self._keys, (flag, "split"), None)]
        if not flags:
            return None
        self.pins.append((f".{self.group}.{self.random.choice(flags)}", {"name": "a", "value": self._entry()}))
        return self.pins[-1]

    def unpin(self):
        return self.random.choice(self.pins[-2:] or [None])

    def add_parent(self):
        self.parents.append((self._flag(), self._flag().removeprefix(".").removeprefix("flags.")))
        return self.parents[-1]

    def remove_parent(self):
        return self.random.choice(self.parents[-2:] or [None])

    def include(self):
        self.entries.append((self._flag_or_segment(), self._entry()))
        return self.entries[-1]

    def exclude(self):
        return self.random.choice(self.entries[-2:] or [None])

    def rule(self):
        field = self.random.choice(["enabled_for", "disabled_for"])
        return self._flag_or_segment(), {"rule": {**self._rule(), "field": field}}

    def remove_rule(self):
        for flag in self._flags():
            for name, rule in find(self._keys, (flag, "enabled_for", "rules"), {}).items():
                return f".{self.group}.{flag}", {"rule": {"name": name, "seen": canonical(rule).decode()}}
        return None

    def exception(self):
        audience = self.random.choice([self._audience(), self._audience(), {"flag": self.random.choice(self._flags())}])
        return f".{self.group}.{self.random.choice(['mb', 'theme'])}", {"value": "500", **audience}

    def remove_exception(self):
        flags = sorted(find(self._keys, ("exceptions", "mb"), {}))
        return (f".{self.group}.mb", {"flag": self.random.choice(flags)}) if flags else None

    def remove(self):
        return self._flag_or_segment(), ""

    def on(self):
        return self._flag(), ""

    def keep(self):
        return self.random.choice([(path, "") for path, _ in self.node.overrides()] or [None])

    keep_out = include
    let_in = exclude
    off = on
    end = keep


class VisitorTests(SynchronousTestCase):
    @pytest.mark.slow
    def test_no_form_shows_a_customer_or_an_entry_of_the_table_to_another_visitor(self):
        used = set()
        for seed in range(8):
            operator = Operator(seed, "flags" if seed % 2 else "shop")
            for action in operator.random.sample(FORMS * 3, len(FORMS) * 3):
                if operator.submit(action):
                    used.add(action)
                operator.node.clock.advance(1)
                text = evaluate_flag(operator.node, body=VISITOR).body.decode()
                assert "theme" in text
                assert MARK not in text, (seed, action)
                assert not re.search(r"exceptions\.\w+\.", text), (seed, action)
        assert used == set(FORMS)
