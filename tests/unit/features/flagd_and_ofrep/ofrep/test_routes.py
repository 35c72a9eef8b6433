"""Feature flags over OFREP."""

import json
import subprocess
import sys

import pytest
from twisted.logger import capturedLogs
from twisted.python.usage import UsageError
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.security.tokens import parse_tokens
from onevalue.common.types import Generation
from onevalue.document.values import Value
from onevalue.features.flagd_and_ofrep.ofrep.routes import REQUEST_SIZE_MAX
from onevalue.flags.export.key_tree import PATH_DEPTH_MAX, PATH_LENGTH_MAX
from onevalue.store.state import State
from onevalue.store.store import Source
from tests.support.fakes import TurnClock
from tests.support.flags.ofrep import FLAGS, ON, evaluate_flag, node_with
from tests.support.flags.prepared import flags_of
from tests.support.flags.warnings import flag_warnings
from tests.support.golden import check_wording
from tests.support.node.setup import parse
from tests.support.web.node import Response, WebNode, start_service, unchunked

EVENTS = "/ofrep/v1/events"
SHOP = "https://shop.example"
READ, WRITE = "read-token-of-tests", "write-token-of-tests"


def user(key: str | None = None, **facts: object) -> str:
    return json.dumps({"context": {**({} if key is None else {"targetingKey": key}), **facts}})


def value_of(node: WebNode, key: str, body: str = "") -> object:
    response = evaluate_flag(node, key, body)
    assert response.status == 200, response
    assert {"key", "reason", "variant"} <= response.json.keys()
    return response.json.get("value", "default")


class PathTests(SynchronousTestCase):
    def test_nested_keys_are_served_by_path_singly_and_in_bulk(self) -> None:
        shop = {"checkout": True, "limits": {"rps": 5}, "sale": ON}
        expected = {"shop": shop, "shop.checkout": True, "shop.limits": {"rps": 5}, "shop.limits.rps": 5}
        expected["shop.sale"] = True
        for value in ({"shop": shop}, {"flags": {"shop": shop}}):
            node = node_with(value)
            assert {key: value_of(node, key) for key in expected} == expected
            assert {each["key"]: each["value"] for each in evaluate_flag(node).json["flags"]} == expected
            assert flag_warnings(value) == []

    def test_a_flag_with_the_name_takes_precedence(self) -> None:
        node = node_with({"shop": {"checkout": True}, "shop.checkout": False})
        assert value_of(node, "shop.checkout") is False
        assert node.put(b'{"shop": {"checkout": true}}').status == 200
        assert value_of(node, "shop.checkout") is True

    def test_keys_outside_flags_and_fields_of_a_flag_are_not_served(self) -> None:
        node = node_with({"flags": {"sale": ON, "chat": {"enabled": True}}, "db": {"password": "x"}})
        assert [evaluate_flag(node, key).status for key in ("db.password", "sale.state", "flags.sale")] == [404] * 3
        assert [each["key"] for each in evaluate_flag(node).json["flags"]] == ["chat", "chat.enabled", "sale"]

    def test_a_key_that_resembles_a_field_does_not_hide_its_group(self) -> None:
        for key, item in {"enabled": True, "stage": "beta", "state": "ENABLED", "variants": {}, "metadata": {}}.items():
            node = node_with({"flags": {"shop": {"checkout": False, key: item}}})
            assert (value_of(node, "shop.checkout"), value_of(node, f"shop.{key}")) == (False, item)

    def test_audiences_and_their_segments_are_never_served(self) -> None:
        audience = {"users": {"secret1": True}, "segments": {"staff": True, "former": False}}
        segments = {"staff": {"users": {"secret2": True}}, "former": {"users": {"secret3": True}}, "count": 3}
        deep: Value = {"enabled_for": {"users": {"secret4": True}}}
        for _ in range(PATH_DEPTH_MAX):
            deep = {"a": deep}
        keys = {"shop": {"nav": {"enabled": True, "enabled_for": audience}, "sale": True}, "segments": segments}
        for value in ({**keys, "deep": deep}, {"flags": keys}):
            node = node_with(value)
            assert b"secret" not in evaluate_flag(node).body
            assert (value_of(node, "shop"), value_of(node, "segments")) == ({"sale": True}, {"count": 3})
            assert [value_of(node, "shop.nav", user(f"secret{n}")) for n in (1, 2, 3)] == [True, True, False]
            for name in ("shop.nav.enabled_for", "segments.staff", "segments.staff.users.secret2"):
                assert evaluate_flag(node, name).status == 404

    def test_prepared_flags_follow_the_metadata(self) -> None:
        node = node_with({"flags": {"sale": True}, "metadata": {"n": 1}})
        assert evaluate_flag(node, "sale").json["metadata"] == {"n": 1}
        node.put(b'{"flags": {"sale": true}, "metadata": {"n": true}}')
        assert evaluate_flag(node, "sale").json["metadata"]["n"] is True

    def test_a_broken_nested_flag_gets_a_warning(self) -> None:
        shop = {"shop": {"sale": {**ON, "state": "enabled"}}}
        for value in (shop, {"flags": shop}):
            [warning] = flag_warnings(value)
            assert "shop.sale" in warning

    def test_paths_are_bounded(self) -> None:
        deep: Value = True
        for _ in range(PATH_DEPTH_MAX + 1):
            deep = {"a": deep}
        assert len(flags_of(deep)) == PATH_DEPTH_MAX
        long = "a" * (PATH_LENGTH_MAX - 2)
        assert [*flags_of({long: {"b": 1, "cc": 1}})] == [long, f"{long}.b"]


class ObjectTests(SynchronousTestCase):
    def test_each_key_is_a_flag(self) -> None:
        """A number keeps its type, which typed clients check."""
        members = {"sale": True, "limit": 1, "ratio": 1.0, "text": "x", "a/b": {"c": [1]}, "é": []}
        node = node_with(members)
        for key, value in members.items():
            found = value_of(node, key.replace("é", "%C3%A9"))
            assert (found, type(found)) == (value, type(value))
        sale = {"key": "sale", "value": True, "reason": "STATIC", "variant": "value", "metadata": {}}
        assert evaluate_flag(node, "sale").json == sale

    def test_null_yields_the_code_default(self) -> None:
        assert value_of(node_with({"sale": None}), "sale") == "default"

    def test_a_missing_flag_is_an_error(self) -> None:
        response = evaluate_flag(node_with({}), "sale")
        assert (response.status, response.json["key"], response.json["errorCode"]) == (404, "sale", "FLAG_NOT_FOUND")


class DocumentTests(SynchronousTestCase):
    def test_flags_may_be_plain_here_too(self) -> None:
        node = node_with({"flags": {"sale": True, "limit": 10, "chat": ON, "none": None}, "release": "v1"})
        assert [value_of(node, key) for key in ("sale", "limit", "chat", "none")] == [True, 10, True, "default"]
        assert evaluate_flag(node, "release").status == 404

    def test_rules_choose_by_the_user(self) -> None:
        rule = {"if": [{"in": [{"var": "plan"}, ["pro", "team"]]}, "on", None]}
        node = node_with({"flags": {"chat": {**ON, "defaultVariant": "off", "targeting": rule}}})
        assert value_of(node, "chat", user(plan="pro")) is True
        assert value_of(node, "chat", user(plan="free")) is False
        assert value_of(node, "chat") is False

    def test_a_fractional_rule_selects_a_share_of_users(self) -> None:
        rule = {"fractional": [["on", 30], ["off", 70]]}
        node = node_with({"flags": {"new": {**ON, "targeting": rule}}})
        found = [value_of(node, "new", user(f"user-{number}")) for number in range(200)]
        assert found == [value_of(node, "new", user(f"user-{number}")) for number in range(200)]
        assert 40 < found.count(True) < 80

    def test_shared_rules_are_evaluated(self) -> None:
        chat = {**ON, "targeting": {"if": [{"$ref": "is ann"}, "on", "off"]}}
        node = node_with({"flags": {"chat": chat}, "$evaluators": {"is ann": {"==": [{"var": "name"}, 'Änn "\\1"']}}})
        assert value_of(node, "chat", user(name='Änn "\\1"')) is True
        assert value_of(node, "chat", user(name="bob")) is False

    def test_a_disabled_flag_yields_the_code_default(self) -> None:
        node = node_with({"flags": {"a": {**ON, "state": "DISABLED"}, "b": {**ON, "defaultVariant": None}}})
        assert [value_of(node, "a"), value_of(node, "b")] == ["default", "default"]

    def test_all_variants_of_a_number_have_one_type(self) -> None:
        """Respond with 1.0 if another variant is 0.5: typed clients reject an integer there."""
        ratio = {"state": "ENABLED", "variants": {"all": 1, "half": 0.5}, "defaultVariant": "all"}
        assert b'"value": 1.0' in evaluate_flag(node_with({"flags": {"ratio": ratio}}), "ratio").body


class InvalidFlagTests(SynchronousTestCase):
    """Invalid values and requests give protocol errors, so that programs use their defaults."""

    def refused(self, response: Response, code: str) -> str:
        assert (response.status, response.json["errorCode"]) == (400, code), response
        return str(response.json["errorDetails"])

    def test_a_broken_flag_does_not_break_the_others(self) -> None:
        broken = {
            "a": {**ON, "variants": {"on": 1, "off": "x"}},
            "b": {**ON, "state": "on"},
            "c": {**ON, "defaultVariant": "no"},
            "d": {**ON, "variants": {}},
        }
        node = node_with({"flags": {**broken, "good": ON}})
        for key in broken:
            assert "flagd's format" in self.refused(evaluate_flag(node, key), "PARSE_ERROR")
        assert value_of(node, "good") is True
        errors = [each.get("errorCode") for each in evaluate_flag(node).json["flags"]]
        assert errors == ["PARSE_ERROR"] * len(broken) + [None]

    def test_a_value_without_flags(self) -> None:
        values: list[Value] = [42, [], {"flags": [1]}, {"flags": True}]
        for value in values:
            node = node_with(value)
            self.refused(evaluate_flag(node, "sale"), "PARSE_ERROR")
            self.refused(evaluate_flag(node), "PARSE_ERROR")

    def test_a_rule_that_fails(self) -> None:
        rules = {"a": {"nothing": 1}, "b": {"%": [1, {"var": "n"}]}, "c": {"var": "name"}}
        node = node_with({"flags": {key: {**ON, "targeting": rule} for key, rule in rules.items()}})
        self.refused(evaluate_flag(node, "a"), "PARSE_ERROR")
        self.refused(evaluate_flag(node, "b", user(n=0)), "GENERAL")
        self.refused(evaluate_flag(node, "c", user(name="nobody")), "GENERAL")
        assert value_of(node, "c", user(name="on")) is True

    def test_slow_rules_time_out(self) -> None:
        slow = {"map": [{"var": "rows"}, [{"!": {"var": ""}}] * 200]}
        node = node_with({"flags": {"long": {**ON, "targeting": slow}, "sale": ON}})
        body = user(rows=[1] * 5000)
        check_wording(self.refused(evaluate_flag(node, "long", body), "GENERAL"))
        flags = evaluate_flag(node, "", body).json["flags"]
        assert [flag.get("value", flag.get("errorCode")) for flag in flags] == ["GENERAL", True]
        assert value_of(node, "sale") is True

    def test_a_malformed_request(self) -> None:
        node = node_with({"sale": True})
        for body in ("", "{}", '{"context": {}}', '{"context": null}'):
            assert value_of(node, "sale", body) is True
        self.refused(evaluate_flag(node, "sale", "{"), "PARSE_ERROR")
        self.refused(evaluate_flag(node, "", "{"), "PARSE_ERROR")

    def test_an_odd_context_never_defeats_a_switch(self) -> None:
        nav = {"enabled": True, "enabled_for": {"users": {"7": True}}}
        node = node_with({"sale": False, "nav": nav, "off": {**nav, "enabled": False}})
        unusable = ["1", '{"targetingKey": []}', f'{{"a": "{"x" * REQUEST_SIZE_MAX}"}}', "[" * 5000 + "]" * 5000]
        for context in unusable:
            body = f'{{"context": {context}}}'
            assert (value_of(node, "sale", body), value_of(node, "off", body)) == (False, False)
            self.refused(evaluate_flag(node, "nav", body), "INVALID_CONTEXT")
            assert [each.get("value") for each in evaluate_flag(node, "", body).json["flags"]] == [None, False, False]
        for more in ('"a": NaN', f'"a": {2**70}', '"a": 1, "a": 2', r'"a": "\ud800"'):
            assert value_of(node, "nav", f'{{"context": {{"targetingKey": 7, {more}}}}}') is True

    def test_a_missing_attribute_is_neither_before_nor_after_a_string(self) -> None:
        rules = {"after": {">": [{"var": "day"}, "2026-01-01"]}, "before": {"<": [{"var": ["day"]}, "z"]}}
        node = node_with({name: {**ON, "targeting": {"if": [rule, "on", "off"]}} for name, rule in rules.items()})
        assert [value_of(node, name, user(day="2026-02-01")) for name in rules] == [True, True]
        assert [value_of(node, name) for name in rules] == [False, False]

    def test_a_rule_that_works_for_some_users_is_still_served(self) -> None:
        rule = {"if": [{"sem_ver": [{"var": "app"}, ">=", 1.2]}, "on", "of"]}
        node = node_with({"flags": {"sale": {**ON, "targeting": rule}}})
        assert value_of(node, "sale", user(app="1.3.0")) is True

    def test_an_invalid_flag_is_logged_once(self) -> None:
        node, invalid = node_with({}), {**ON, "state": "on"}
        with capturedLogs() as logged:
            for value in ({"chat": invalid}, {"chat": invalid, "x": 1}, {"chat": invalid, "sale": invalid}):
                node.put(json.dumps(value).encode())
                evaluate_flag(node)
        first, second = [event["problems"] for event in logged if "problems" in event]
        assert ("flag chat" in first, "flag chat" in second, "flag sale" in second) == (True, False, True)


class WriterTests(SynchronousTestCase):
    def test_the_response_to_a_write_has_warnings(self) -> None:
        node, other = WebNode(options=["--ofrep"]), WebNode()
        broken = json.dumps({"flags": {"sale": {**ON, "state": "enabled"}, "chat": {"enabled": True}}}).encode()
        response = node.put(broken)
        assert (response.status, response.json["value"]) == (200, json.loads(broken))
        first, *_ = response.json["warnings"]
        assert first == "programs cannot use flag sale: state must be ENABLED or DISABLED"
        assert len(response.json["warnings"]) == 1
        assert "warnings" not in other.put(broken).json
        for right in ({"flags": {"sale": ON}}, {"sale": True}, 42):
            assert "warnings" not in node.put(json.dumps(right).encode()).json

    def test_in_a_rollout_the_new_value_counts(self) -> None:
        node = node_with({"flags": {}})
        stage = {"id": "r1", "on": ["n1"], "next": {"flags": {"sale": {**ON, "state": "on"}}}}
        headers = {"If-Match": f'"{node.store.current.tag}"'}
        response = node.request("PUT", "/v1/rollout", json.dumps(stage).encode(), headers)
        assert response.status == 200, response
        assert len(response.json["warnings"]) == 1


class PageTests(SynchronousTestCase):
    def test_a_page_may_be_opened_before_the_first_flags(self) -> None:
        """After an error, the page would not listen for changes."""
        node = WebNode(options=["--ofrep"])
        response = evaluate_flag(node)
        assert (response.status, response.json["flags"], len(response.json["eventStreams"])) == (200, [], 1)
        assert (evaluate_flag(node, "sale").status, evaluate_flag(node, "sale").json["errorCode"]) == (
            404,
            "FLAG_NOT_FOUND",
        )
        node.put(b'{"sale": true}')
        assert [each["value"] for each in evaluate_flag(node).json["flags"]] == [True]

    def test_all_nodes_have_the_same_tag(self) -> None:
        one = node_with({"b": 1, "a": {"d": 1, "c": 2}})
        other = node_with({"a": {"c": 2, "d": 1}, "b": 1})
        tag = evaluate_flag(one).headers["etag"]
        assert evaluate_flag(other, If_None_Match=tag).status == 304

    def test_a_tag_without_quotes_matches_nothing(self) -> None:
        """The example in the protocol's specification has such a tag."""
        node = node_with({"sale": True})
        response = evaluate_flag(node, If_None_Match="abc123xyz")
        assert (response.status, len(response.json["flags"])) == (200, 1)

    def test_a_page_with_the_current_etag_gets_304(self) -> None:
        rule = {"if": [{"==": [{"var": "targetingKey"}, "ann"]}, "on", "off"]}
        document = {"flags": {"chat": {**ON, "targeting": rule}, "sale": ON}}
        node = node_with(document)
        first = evaluate_flag(node, "", user("ann"))
        assert [each["value"] for each in first.json["flags"]] == [True, True]
        tag = first.headers["etag"]
        for path in (FLAGS, f"{FLAGS}/", f"{FLAGS}?flagConfigEtag=x"):
            again = node.request("POST", path, user("ann").encode(), {"If-None-Match": tag})
            assert (again.status, again.body) == (304, b"")
        assert evaluate_flag(node, "", user("bob"), If_None_Match=tag).status == 200
        node.put(json.dumps({"flags": {**document["flags"], "sale": {**ON, "defaultVariant": "off"}}}).encode())
        assert evaluate_flag(node, "", user("ann"), If_None_Match=tag).status == 200

    def test_a_page_is_notified_of_a_change(self) -> None:
        clock = TurnClock()
        node = WebNode(options=["--ofrep"], clock=clock)
        node.store.merge(State(Generation(1), {"sale": True}), Source.EVENT)
        [stream] = evaluate_flag(node).json["eventStreams"]
        assert (stream["type"], stream["endpoint"]) == ("sse", {"requestUri": EVENTS})
        wire = node.start_request("GET", EVENTS)
        head, _, content = wire.take_bytes().partition(b"\r\n\r\n")
        assert b"text/event-stream" in head
        node.store.merge(State(Generation(2), {"sale": False}), Source.EVENT)
        clock.turn(3)
        *_, event = unchunked(content + wire.take_bytes()).decode().strip().split("\n\n")
        data = json.loads(event.partition("data: ")[2])
        assert data == {"type": "refetchEvaluation", "etag": f'"{node.store.current.tag}"'}
        assert "event:" not in event

    def test_a_reconnecting_page_is_notified_of_a_reverted_change(self) -> None:
        """It may have read the flags in between."""
        node = node_with({"sale": True})
        first = node.start_request("GET", EVENTS).take_bytes()
        known = first.partition(b"id: ")[2].partition(b"\n")[0].decode()
        again = {"Last-Event-ID": known}
        node.put(b'{"sale": true}')
        assert b"refetchEvaluation" not in node.start_request("GET", EVENTS, headers=again).take_bytes()
        node.put(b'{"sale": false}')
        node.put(b'{"sale": true}')
        assert b"refetchEvaluation" in node.start_request("GET", EVENTS, headers=again).take_bytes()

    def test_the_value_stream_is_still_served(self) -> None:
        node = node_with({"sale": True})
        assert b'"value": {"sale":true}' in node.start_request("GET", "/v1/watch").take_bytes()
        assert b"refetchEvaluation" in node.start_request("GET", EVENTS).take_bytes()

    def test_streams_share_the_watcher_limit(self) -> None:
        node = WebNode(options=["--ofrep"], connections_max=10, clock=TurnClock())
        wires = [node.start_request("GET", path, peer="127.0.0.1") for path in [EVENTS, *["/v1/watch"] * 7]]
        assert node.site.traffic.watchers == 8
        [refused] = node.start_request("GET", EVENTS).take_responses()
        assert (refused.status, "retry-after" in refused.headers) == (503, True)
        node.site.end_waiting()
        node.clock.advance(0)
        assert node.site.traffic.watchers == 0
        assert all(wire.take_bytes().endswith(b"0\r\n\r\n") for wire in wires)


class AccessTests(SynchronousTestCase):
    def test_a_read_token_is_sufficient(self) -> None:
        """Refuse a client without a token. Name no stream then: a browser could not send its token there."""
        node = node_with({"sale": True})
        node.context.access.tokens = parse_tokens(f"write {WRITE}\nread {READ}")
        assert evaluate_flag(node, "sale").status == 401
        assert node.get(EVENTS).status == 401
        response = evaluate_flag(node, "", "", Authorization=f"Bearer {READ}")
        assert (response.status, response.json["eventStreams"]) == (200, [])
        node.context.access.tokens = parse_tokens(f"write {WRITE}")
        assert evaluate_flag(node).status == 401
        assert evaluate_flag(node, "", "", Authorization=f"Bearer {WRITE}").json["eventStreams"] == []

    def test_a_token_may_come_as_an_api_key(self) -> None:
        node = node_with({"sale": True})
        node.context.access.tokens = parse_tokens(f"write {WRITE}\nread {READ}")
        assert evaluate_flag(node, "sale", X_API_Key=READ).status == 200
        assert evaluate_flag(node, "sale", X_API_Key="another-token-of-tests").status == 401
        assert node.get("/v1/value", X_API_Key=READ).status == 401
        assert node.put(b"1", X_API_Key=WRITE).status == 401

    def test_a_stream_ends_when_its_api_key_is_revoked(self) -> None:
        node = node_with({"sale": True})
        node.context.access.tokens = parse_tokens(f"write {WRITE}\nread {READ}")
        start_service(node)
        for token in (READ, WRITE):
            node.start_request("GET", "/ofrep/v1/events", headers={"X-API-Key": token})
        assert node.site.traffic.watchers == 2
        node.context.access.tokens = parse_tokens(f"write {WRITE}\nread {'x' * 16}")
        assert node.site.traffic.watchers == 1

    def test_ofrep_is_not_served_without_the_option(self) -> None:
        assert evaluate_flag(WebNode(), "sale").status == 404

    def test_pages_of_allowed_origins_may_read(self) -> None:
        node = node_with({"sale": True}, cors_origins=[SHOP])
        there = {"Origin": SHOP, "Sec_Fetch_Site": "cross-site"}
        for response in (
            evaluate_flag(node, "sale", **there),
            evaluate_flag(node, "no", **there),
            node.get("/v1/value.json", **there),
        ):
            assert (response.headers["access-control-allow-origin"], response.headers["vary"]) == (SHOP, "Origin")
        other = evaluate_flag(node, "sale", Origin="https://evil.example", Sec_Fetch_Site="cross-site")
        assert "access-control-allow-origin" not in other.headers
        assert node.put(b"1", **there).status == 403
        node.context.access.tokens = parse_tokens(f"write {WRITE}\nread {READ}")
        refused = evaluate_flag(node, "sale", **there)
        assert (refused.status, refused.headers["access-control-allow-origin"]) == (401, SHOP)

    def test_cors_preflight(self) -> None:
        """Browsers send no token with a preflight."""
        node = node_with({"sale": True}, cors_origins=[SHOP])
        node.context.access.tokens = parse_tokens(f"write {WRITE}\nread {READ}")
        asked = {"Access-Control-Request-Method": "POST", "Access-Control-Request-Headers": "authorization,x-a"}
        response = node.request("OPTIONS", FLAGS, headers={"Origin": SHOP, **asked})
        assert (response.status, response.headers["access-control-allow-headers"]) == (200, "authorization,x-a")
        assert "PUT" not in response.headers["access-control-allow-methods"]
        assert node.request("OPTIONS", FLAGS, headers={"Origin": "https://evil.example", **asked}).status == 401


class OptionTests(SynchronousTestCase):
    def test_a_node_without_the_option_does_not_load_the_library(self) -> None:
        """Look in a fresh process: it takes time and memory."""
        program = "import sys, onevalue.tap; sys.exit('openfeature' in sys.modules)"
        assert subprocess.run([sys.executable, "-c", program], check=False).returncode == 0

    def test_origins_are_normalized_as_in_browsers(self) -> None:
        sites = ("https://shop.example", "http://localhost:3000", "http://[::1]:81")
        assert parse("--cors-origin", ",".join(sites)).cors_origins == sites
        for wrong in ("*", "shop.example", "https://shop.example/page", "null"):
            with pytest.raises(UsageError, match="is not an origin"):
                parse("--cors-origin", wrong)
