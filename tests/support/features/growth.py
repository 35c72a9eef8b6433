"""Each shape of a document, and each request whose work depends on it. A test counts that work; a benchmark times it.

A shape makes the group `shop` with a given number of items. A request takes a node that has only `OTHERS`, prepares it,
and returns the call to measure.
"""

import json
import zlib
from base64 import b64encode
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Any, NamedTuple
from urllib.parse import urlencode

from onevalue.document.paths import patch_at, patched
from onevalue.document.values import canonical
from onevalue.flags.schedules.refusals import STEPS_MAX
from onevalue.replication.sync_messages import SyncMessage, encode_sync_message
from onevalue.store.state import state_from_json
from tests.support.store.writes import write

OTHERS = {"pay": {"wallet": True, "nav": {"enabled": True, "enabled_for": {"percent": 5}}}}
DEPTH = 10
OFF = {"enabled": False}


class Shape(NamedTuple):
    """The group, and merge patches of all its items.

    Attributes:
        overrides: a temporary patch that is part of the shape.
    """

    group: dict[str, Any]
    narrowing: dict[str, Any]
    widening: dict[str, Any]
    overrides: dict[str, Any] | None = None


def _each(count, value, prefix="f"):
    return {f"{prefix}{number}": value for number in range(count)}


def _flag(percent=10, **fields):
    return {"enabled": True, "enabled_for": {"percent": percent}, **fields}


def _percent(percent):
    return {"enabled_for": {"percent": percent}}


def _flags(count, flag, **others):
    return Shape({**_each(count, flag), **others}, _each(count, OFF), _each(count, _percent(20)))


def _switches(count):
    return Shape(_each(count, True), _each(count, False), _each(count, True, "new"))


def _depth(count):
    return Shape(*(patch_at(("a",) * DEPTH, part) for part in _switches(count)[:3]))


def _groups(count):
    return Shape(_each(count, {"on": True}), _each(count, {"on": False}), _each(count, {"new": True}))


def _users(count):
    flag = {"enabled": True, "enabled_for": {"users": _each(count, True, "u")}}
    narrowing = {"f0": {"disabled_for": {"users": _each(count, True, "u")}}}
    return Shape({"f0": flag}, narrowing, {"f0": {"enabled_for": {"users": _each(count, True, "new")}}})


def _rules(count):
    def rule(percent):
        return {"enabled_for": {"rules": {"pro": {"plan": "pro", "percent": percent, "percent_by": "org"}}}}

    return Shape(_each(count, {"enabled": True, **rule(10)}), _each(count, rule(5)), _each(count, rule(20)))


def _segments(count, flags):
    def users(**users):
        return {"segments": _each(count, {"users": users}, "s")}

    return Shape(flags | users(ann=True, bob=True), users(bob=None), users(eve=True))


def _own_segments(count):
    flags = {f"f{number}": _flag(disabled_for={"users": ["x"]}) for number in range(count)}
    for number, flag in enumerate(flags.values()):
        flag["enabled_for"]["segments"] = [f"s{number}"]
    return _segments(count, flags)


def _shared_segment(count):
    flags = _each(count, {"enabled": True, "enabled_for": {"segments": ["s0"]}})
    return _segments(1, flags)


def _schedules(flag_count, step_count):
    start = datetime(2100, 1, 1, tzinfo=UTC)
    steps = {(start + timedelta(days=day)).isoformat(): 0 if day % 2 else 100 for day in range(step_count)}
    return Shape(_each(flag_count, _flag(schedule=steps)), *(_each(flag_count, _percent(to)) for to in (5, 20)))


def _steps(count):
    """Each item is a step. Five flags get them until they are full, so that the steps of one flag grow too."""
    step_count = min(STEPS_MAX, count // 5)
    return _schedules(count // step_count, step_count)


def _overrides(count):
    return _flags(count, _flag())._replace(overrides=_each(count, {"enabled_for": {"users": {"ann": True}}}))


def _exceptions_of_one_setting(count):
    return _flags(count, _flag(), rps=1, exceptions={"rps": _each(count, 2)})


def _settings_with_exceptions(count):
    table = {f"rps{number}": {f"f{number}": 2} for number in range(count)}
    return _flags(count, _flag(), **_each(count, 1, "rps"), exceptions=table)


def _children(count):
    children = _each(count, _flag(disabled_for={"$without": ["shop.parent"]}))
    return Shape({**children, "parent": _flag()}, {"parent": OFF}, {"parent": _percent(20)})


def _parents(count):
    children = {f"c{number}": _flag(disabled_for={"$without": [f"shop.f{number}"]}) for number in range(count)}
    return _flags(count, _flag(), **children)


def _splits(count):
    split = {"a": 1, "b": 1, "by": "org", "pinned": {"a": {"users": ["qa"]}}, "values": {"off": 0, "a": 1, "b": 2}}
    return _flags(count, _flag(split=split))._replace(widening=_each(count, {"split": {"b": 3}}))


def _flagd_flags(count):
    rule = {"if": [{"==": [{"var": "plan"}, "pro"]}, "on", "off"]}
    flag = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "off", "targeting": rule}
    return Shape(_each(count, flag), _each(count, False), _each(count, {"defaultVariant": "on"}))


SHAPES: dict[str, Callable[[int], Shape]] = {
    "switches": _switches,
    "depth": _depth,
    "groups": _groups,
    "audiences": lambda count: _flags(count, _flag(description="A flag", owner="ann")),
    "users": _users,
    "rules": _rules,
    "own segments": _own_segments,
    "shared segment": _shared_segment,
    "scheduled flags": lambda count: _schedules(count, 2),
    "steps": _steps,
    "overrides": _overrides,
    "exceptions of one setting": _exceptions_of_one_setting,
    "settings with exceptions": _settings_with_exceptions,
    "children": _children,
    "parents": _parents,
    "splits": _splits,
    "public flags": lambda count: _flags(count, _flag(), browser_flags=_each(count, True)),
    "flagd flags": _flagd_flags,
}


class Call(NamedTuple):
    route: str
    body: Any = None
    query: dict[str, Any] | None = None
    headers: dict[str, str] | None = None
    status: int = 200

    @property
    def arguments(self):
        """The method, path, body and headers."""
        method, path = self.route.split()
        body = b"" if self.body is None else canonical(self.body)
        headers = {"Content-Type": "application/json", **(self.headers or {})}
        return method, f"{path}?{urlencode(self.query or {})}", body, headers


class Client:
    """Prepares a node. `send` takes the `arguments` of a call, and returns the response."""

    def __init__(self, send, shape):
        self._send = send
        self.shape = shape

    def call(self, *fields):
        return json.loads(self.send(Call(*fields)))

    def send(self, call):
        response = self._send(*call.arguments)
        assert response.status == call.status, response.body[:500]
        return response.body

    def create(self):
        self.call("PATCH /v1/value", {"shop": self.shape.group})
        if self.shape.overrides:
            self.call("PATCH /v1/value", {"shop": self.shape.overrides}, {"for": 3600})

    def document(self, patch):
        return patched(self.call("GET /v1/value")["value"], {"shop": patch})

    def condition(self):
        return {"If-Match": f'"{self.call("GET /v1/value")["tag"]}"'}


def _patch(part, route="PATCH /v1/value", **query):
    def prepare(client):
        if part != "group":
            client.create()
        return Call(
            route, {"shop": None if part == "removal" else getattr(client.shape, part)}, query, client.condition()
        )

    return prepare


def _of_others(route, body=None, **query):
    """A request for another team's keys."""

    def prepare(client):
        client.create()
        return Call(route, body, query)

    return prepare


def _put(route):
    def prepare(client):
        client.create()
        return Call(route, client.document(client.shape.widening), None, client.condition())

    return prepare


def _undo(route):
    def prepare(client):
        client.create()
        tag = client.call("PATCH /v1/value", {"shop": client.shape.narrowing})["tag"]
        client.call("PATCH /v1/value", {"pay": {"wallet": False}})
        return Call(route, {"tag": tag}) if route.startswith("POST") else Call(route, None, {"tag": tag})

    return prepare


def _stage(route):
    def prepare(client):
        client.create()
        stage = {"id": "r1", "on": ["n1"], "next": client.document(client.shape.widening)}
        return Call(route, stage, None, client.condition())

    return prepare


def _during_rollout(route, body=None, **query):
    def prepare(client):
        client.call(*_stage("PUT /v1/rollout")(client))
        return Call(route, {"shop": client.shape.narrowing} if body == "narrowing" else body, query)

    return prepare


def _ramp_step(client):
    client.create()
    position = client.call("GET /v1/ramp", None, {"flag": ".pay.nav"})
    step = {"percent": 50, "version": position["version"], "trial": ""}
    return Call("PUT /v1/ramp", step, {"flag": ".pay.nav", "for": 60})


def _ramp_end(client):
    [trial] = client.call(*_ramp_step(client))["trials"]
    return Call("DELETE /v1/ramp", None, {"flag": ".pay.nav", "trial": trial})


def _override_end(client):
    client.create()
    client.call("PATCH /v1/value", {"pay": {"wallet": False}}, {"for": 60})
    preview = client.call("POST /v1/page/preview", {"action": "end", "path": ".pay.wallet"})
    return Call("POST /v1/page/end", {"path": ".pay.wallet", "timer": preview["ends"]})


def _review(client):
    client.create()
    text = json.dumps(client.document(client.shape.widening))
    return Call("POST /v1/page/preview", {"action": "review", "path": ".", "text": text})


def _restore(client):
    client.create()
    backup = client.call("GET /v1/backup")
    tag = client.call("PATCH /v1/value", {"shop": client.shape.narrowing})["tag"]
    state = b64encode(zlib.compress(canonical({field: backup[field] for field in ("state", "deadlines")}))).decode()
    return Call("POST /v1/backup", {"state": state, "tag": tag, "overwrite": True})


def _merge(client):
    """Another node has narrowed each item, while this one has widened it."""
    client.create()
    base = state_from_json(client.call("GET /v1/backup")["state"])
    theirs = write(base, {"shop": client.shape.narrowing}, "n2", base.time + 1)
    client.call("PATCH /v1/value", {"shop": client.shape.widening})
    return Call("POST /notify", json.loads(encode_sync_message(SyncMessage("n2", False, theirs))))


def _after_override(route, part=None, **query):
    """A request after a temporary change of each item."""

    def prepare(client):
        client.create()
        tag = client.call("PATCH /v1/value", {"shop": client.shape.widening}, {"for": 600})["tag"]
        return Call(route, {"shop": getattr(client.shape, part)} if part else {"tag": tag}, query)

    return prepare


def _repeated_kill_undo(client):
    call = _undo("GET /v1/undo")(client)
    client.call("PATCH /v1/value", {"shop": client.shape.narrowing}, {"author": "bob"})
    return call._replace(status=409)


REQUESTS: dict[str, Callable[[Client], Call]] = {
    "create": _patch("group"),
    "create for a time": _patch("group", **{"for": 60}),
    "create, dry run": _patch("group", "PATCH /v1/value/dry-run"),
    "narrow": _patch("narrowing"),
    "narrow for a time": _patch("narrowing", **{"for": 60}),
    "narrow an override": _after_override("PATCH /v1/value", "narrowing"),
    "narrow an override for a time": _after_override("PATCH /v1/value", "narrowing", **{"for": 60}),
    "undo an override": _after_override("POST /v1/undo"),
    "widen": _patch("widening"),
    "remove": _patch("removal"),
    "replace": _put("PUT /v1/value"),
    "replace, dry run": _put("PUT /v1/value/dry-run"),
    "replace by a number": lambda client: _of_others("GET /set/1")(client)._replace(headers=client.condition()),
    "another team's kill": _of_others("PATCH /v1/value", {"pay": {"wallet": False}}),
    "propose an undo": _undo("GET /v1/undo"),
    "undo": _undo("POST /v1/undo"),
    "undo what was repeated": _repeated_kill_undo,
    "dismiss": _of_others("POST /v1/dismiss", {"names": ["pay"]}),
    "start a rollout": _stage("PUT /v1/rollout"),
    "start a rollout, dry run": _stage("PUT /v1/rollout/dry-run"),
    "widen a rollout": _during_rollout("PATCH /v1/rollout", {"id": "r1", "on": ["n1", "n2"]}),
    "promote a rollout": _during_rollout("POST /v1/rollout/promote", {"id": "r1"}),
    "roll back": _during_rollout("DELETE /v1/rollout", id="r1"),
    "narrow during a rollout": _during_rollout("PATCH /v1/value", "narrowing"),
    "a ramp's step": _ramp_step,
    "a ramp's end": _ramp_end,
    "end an override": _override_end,
    "preview a removal": _of_others("POST /v1/page/preview", {"action": "remove", "path": ".shop"}),
    "preview a document": _review,
    "restore": _restore,
    "merge": _merge,
    "evaluate all flags": _of_others("POST /ofrep/v1/evaluate/flags", {"context": {"targetingKey": "ann"}}),
    "the web UI's rows": _of_others("GET /v1/page/keys"),
    "the command's list": _of_others("GET /v1/page/keys", key="."),
    "status": _of_others("GET /v1/status"),
}
