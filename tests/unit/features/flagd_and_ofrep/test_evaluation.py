"""Evaluation of flagd flags, warnings for their writers, and the time limit on rules."""

import json
import random
import signal
import time
from copy import deepcopy
from typing import Any

import pytest
from openfeature.contrib.tools.flagd.core import FlagdCore
from openfeature.contrib.tools.flagd.core.targeting.targeting import OPERATORS as OPERATORS_OF_LIBRARY
from openfeature.evaluation_context import EvaluationContext
from openfeature.exception import OpenFeatureError
from twisted.trial.unittest import SynchronousTestCase

from onevalue.document.values import Value
from onevalue.features.flagd_and_ofrep.evaluation import (
    REQUEST_TIME_MAX_S,
    RULES_TIME_MAX_S,
    evaluate_all,
    evaluate_in_batches,
)
from onevalue.flags.flagd.rules import OPERATORS
from tests.support.flags.prepared import flags_of, slow_rule
from tests.support.flags.warnings import flag_warnings
from tests.support.garbage import freeze_heap

ON: dict[str, Any] = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}
PRO: Any = {"and": [{"==": [{"var": "plan"}, "pro"]}, {"$ref": "ours"}]}
AGED: Any = {"if": [{"sem_ver": [{"var": "app"}, ">=", "1.2"]}, "on", {"<": [1, {"var": "age"}, 9]}, "off", None]}
DOCUMENT: Any = {
    "flags": {
        "sale": {**ON, "targeting": {"if": [PRO, "on", {"fractional": [{"var": "email"}, ["on", 10], ["off", 90]]}]}},
        "limit": {**ON, "variants": {"on": 1, "off": 2.5}, "targeting": AGED, "metadata": {"team": "shop"}},
        "chat": {**ON, "variants": {"true": "x", "false": ""}, "defaultVariant": None, "targeting": PRO},
        "plain": True,
    },
    "$evaluators": {"ours": {"ends_with": [{"var": "email"}, "@example.com"]}},
}
USERS = [
    EvaluationContext("ann", {"plan": "pro", "email": "ann@example.com", "app": "1.3.0", "age": 3}),
    EvaluationContext("bob", {"plan": "free", "email": "bob@example.org", "app": "1.0.0", "age": 30}),
    EvaluationContext(None, {"email": "eve@example.com"}),
]
PIECES: list[Any] = [
    *(None, True, False, 0, -1, 10.0, 2.5, "", "on", "10", "enabled", "\x1b", [], ["on"], ["on", 10], [[]], {}),
    *({"$ref": "ours"}, {"$ref": 1}, {"a": 1, "b": 2}, {"fractional": []}, {"fractional": [["on"]]}, {"if": []}),
]
NAMES = [*("state", "variants", "defaultVariant", "defaultVarient", "targeting", "metadata", "flags", "$evaluators")]
NAMES += ["on", "off", "if", "==", "fractional", "$ref", "description", "key", "", "and", "or", "!"]


def evaluated(flag: Any, user: EvaluationContext = USERS[0]) -> Any:
    return json.loads(flags_of({"flags": {"sale": flag}})["sale"].evaluate(user)[1])


def places(value: Any) -> list[tuple[Any, Any]]:
    names = list(value) if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else []
    return [place for name in names for place in ((value, name), *places(value[name]))]


def changed(document: Any, chance: random.Random) -> Any:
    document = deepcopy(document)
    for _ in range(chance.choice((1, 1, 2, 4))):
        holder, name = chance.choice(places(document) or [({"": 1}, "")])
        match chance.randrange(4):
            case 0:
                del holder[name]
            case 1 if isinstance(holder, dict):
                holder[chance.choice(NAMES)] = holder.pop(name)
            case 2 if isinstance(holder, dict):
                holder[chance.choice(NAMES)] = deepcopy(chance.choice(PIECES))
            case _:
                holder[name] = deepcopy(chance.choice(PIECES))
    return document


class FlagTests(SynchronousTestCase):
    def test_unknown_fields_are_ignored(self) -> None:
        more = {"description": "summer", "owner": ["ann"], "metadata": {"team": "shop", "since": {}}}
        response = evaluated({**ON, **more})
        assert (response["value"], response["metadata"]) == (True, {"team": "shop"})
        unusual: list[Value] = [[1], {"owner": {"team": "shop"}}]
        for metadata in unusual:
            assert flags_of({"flags": {"sale": True}, "metadata": metadata})["sale"].evaluate(USERS[0])[0] == 200

    def test_an_integer_weight_may_be_a_float(self) -> None:
        """10.0 is 10, as for the other clients of flagd."""
        for on, off, value in [(1.0, 0.0, True), (0.0, 1.0, False)]:
            assert evaluated({**ON, "targeting": {"fractional": [["on", on], ["off", off]]}})["value"] is value

    def test_flags_may_be_a_list(self) -> None:
        found = flags_of({"flags": [{"key": "a", **ON}, {"key": "b", **ON, "defaultVariant": "off"}]})
        assert [json.loads(flag.evaluate(USERS[0])[1])["value"] for flag in found.values()] == [True, False]
        assert [*flags_of({"flags": [ON, 1, {"key": "a", **ON}]})] == ["a"]


class MemoTests(SynchronousTestCase):
    def test_each_user_gets_what_the_library_alone_returns(self) -> None:
        users = [EvaluationContext(f"user-{number}") for number in range(50)]
        users += [EvaluationContext(None, {"pick": each}) for each in (1, True, "1", "True", 1.0, None, "off", [], 1)]
        variants = {"1": "one", "true": "yes", "on": "a", "off": "b"}
        for state in ("ENABLED", "DISABLED"):
            for rule in ({"var": "pick"}, {"fractional": [["on", 1], ["off", 1]]}, {}):
                document: Any = {"flags": {"f": {**ON, "state": state, "variants": variants, "targeting": rule}}}
                flag, library = flags_of(document)["f"], FlagdCore()
                library.set_flags(deepcopy(document))
                for user in users:
                    response = json.loads(flag.evaluate(user)[1])
                    try:
                        found = library.resolve_string_value("f", "", user)
                        expected = {"value": found.value, "variant": found.variant or "", "reason": found.reason}
                    except OpenFeatureError as error:
                        expected = {"errorCode": error.error_code, "errorDetails": error.error_message}
                    assert {name: response.get(name, "") for name in expected} == expected

    def test_clients_cannot_grow_the_memo(self) -> None:
        flag = flags_of({"flags": {"f": {**ON, "targeting": {"var": "pick"}}}})["f"]
        for pick in ("on", "off", *map(str, range(100))):
            flag.evaluate(EvaluationContext(None, {"pick": pick}))
        assert len(flag._by_result) == 2


class WarningTests(SynchronousTestCase):
    def test_all_operators_of_the_library_are_known(self) -> None:
        """The library's table leaves those out that evaluate their arguments themselves."""
        special = {"if", "?:", "and", "or", "filter", "reduce", "map", "all", "some", "none"}
        assert OPERATORS.keys() == OPERATORS_OF_LIBRARY.keys() | special

    @pytest.mark.slow
    def test_a_flag_without_warnings_evaluates_for_every_user(self) -> None:
        assert flag_warnings(DOCUMENT) == []
        silent = 0
        for seed in range(1500):
            document = changed(DOCUMENT, random.Random(seed))
            if flag_warnings(document):
                continue
            silent += 1
            for flag in flags_of(document).values():
                for user in USERS:
                    status, text = flag.evaluate(user)
                    assert status == 200, f"seed {seed}: {text!r}"
        assert 100 < silent < 1400


@pytest.mark.slow
class TimeTests(SynchronousTestCase):
    def test_only_rules_are_interrupted(self) -> None:
        """Other code may run meanwhile, such as a finalizer, which would swallow the error."""

        class Facts(dict[str, Value]):
            def get(self, name: str, _default: Value = None) -> Value:
                until = time.thread_time() + 2 * RULES_TIME_MAX_S
                while time.thread_time() < until:
                    pass
                finished.append(name)
                return "on"

        finished: list[str] = []
        facts: Any = Facts()
        flags = flags_of({"sale": {**ON, "targeting": {"var": "user.plan"}}})
        evaluate_all([*flags.values()], EvaluationContext("ann", {"user": facts}))
        assert finished == ["plan"]

    def test_a_late_signal_interrupts_nothing(self) -> None:
        """It was for the request before. Send one whenever a rule reads a fact about the user."""

        class Facts(dict[str, Value]):
            def get(self, name: str, default: Value = None) -> Value:
                signal.raise_signal(signal.SIGPROF)
                return super().get(name, default)

        rule: Any = {"if": [{"==": [{"var": "user.plan"}, "pro"]}, "on", "off"]}
        flag = flags_of({"flags": {"sale": {**ON, "defaultVariant": "off", "targeting": rule}}})["sale"]
        facts: Any = Facts(plan="pro")
        user = EvaluationContext("ann", {"user": facts})
        assert json.loads(evaluate_all([flag], user)[0][1])["value"] is True

    def test_rules_are_interrupted_repeatedly(self) -> None:
        """The context is far larger than the static bound assumes."""
        user = EvaluationContext("ann", {"rows": [[1] * 10_000] * 10_000})
        for operator in ("map", "all", "some", "none", "filter"):
            inner: Value = {"map": [{"var": ""}, 1]}
            rule: Value = {operator: [{"var": "rows"}, inner if operator == "all" else {"!": inner}]}
            flag = flags_of({"flags": {"sale": {**ON, "targeting": rule}}})["sale"]
            assert b"0.05 s" in evaluate_all([flag], user)[0][1]

    def test_slow_rules_of_one_team_leave_time_for_the_rules_of_another(self) -> None:
        """Those of `ads` look cheaper, and are slow only for this user."""
        slow: Value = {**ON, "targeting": {"!": {"map": [{"var": "rows"}, 1]}}}
        in_group: Value = {"some": [{"var": "groups"}, {"in": [{"var": ""}, ["beta", "staff"]]}]}
        nav: Value = {**ON, "targeting": {"if": [in_group, "on", "off"]}}
        teams: Value = {"ads": {f"g{n}": {"f": slow} for n in range(40)}, "shop": {f"f{n}": nav for n in range(5)}}
        user = EvaluationContext("ann", {"rows": [1] * 1_000_000, "groups": ["beta"]})
        flags = flags_of({"flags": teams})
        found = dict(zip(flags, evaluate_all([*flags.values()], user), strict=True))
        assert [json.loads(found[f"shop.f{n}"][1]).get("value") for n in range(5)] == [True] * 5
        assert b"CPU time" in found["ads.g39.f"][1]

    def test_many_slow_rules_neither_stall_the_node_nor_fail_other_flags(self) -> None:
        slow = {f"a{number}": {**ON, "targeting": slow_rule()} for number in range(100)}
        quick = {"rule": {**ON, "targeting": AGED}, "nav": {"enabled": True, "enabled_for": {"percent": 50}}, "x": True}
        freeze_heap()
        flags, started_s = flags_of({**slow, **quick}), time.thread_time()
        statuses = dict(zip(flags, evaluate_all([*flags.values()], USERS[0]), strict=True))
        assert time.thread_time() - started_s < 3 * REQUEST_TIME_MAX_S
        assert {name for name, (status, _) in statuses.items() if status == 200} == quick.keys()

    def test_a_large_segment_in_many_flags_does_not_stall_the_node(self) -> None:
        nav: Value = {"enabled": True, "enabled_for": {"segments": {"s": True}}}
        segment: Value = {f"a{number}": {"b": True} for number in range(3000)}
        shop: Value = {"enabled": True, "enabled_for": {"users": {"ann": True}}}
        flags = flags_of({**{f"f{number}": nav for number in range(200)}, "segments": {"s": segment}, "shop": shop})
        found = {}
        freeze_heap()
        started_s = time.thread_time()
        for batch in evaluate_in_batches([*flags.values()], USERS[0]):
            assert time.thread_time() - started_s < 1.5 * REQUEST_TIME_MAX_S
            found |= batch
            started_s = time.thread_time()
        assert {status for status, _ in found.values()} == {200}
        assert json.loads(found[flags["shop"]][1])["value"] is True
