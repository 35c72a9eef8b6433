"""In generated documents, the public port reveals only what is listed, and 304 never hides a change."""

import json
from collections import Counter
from itertools import product
from random import Random

from twisted.trial.unittest import SynchronousTestCase

from onevalue.document.paths import patched
from onevalue.flags.export.exported_document import export
from tests.support.flags.ofrep import FLAGS, ON
from tests.support.flags.public_node import PublicNode, body_of, values_in
from tests.support.store.stored_overrides import as_in_0_15

MARK = "SECRET"
CUSTOMER = f"{MARK}-customer"


def marked_audience(random):
    return random.choice(
        [
            {"users": [CUSTOMER]},
            {"segments": [f"{MARK}-staff"], "percent": 50},
            {"rules": {f"{MARK}-rule": {"users": [CUSTOMER]}}},
            {"segments": [f"{MARK}-missing"], "percent": MARK},
        ]
    )


def marked_key(random, value):
    """Return a key in which all strings are marked, except the values that it can take."""
    flag = {"enabled": True, "enabled_for": marked_audience(random), "description": MARK, "owner": MARK}
    variants = {f"{MARK}-a": value, f"{MARK}-b": f"{value}-b"}
    flagd = {"state": "ENABLED", "variants": variants, "defaultVariant": f"{MARK}-a", "metadata": {MARK: MARK}}
    return random.choice(
        [
            value,
            value,
            [value],
            flag,
            {**flag, "disabled_for": marked_audience(random), "split": {value: 1}},
            flagd,
            {**flagd, "targeting": {"if": [{"$ref": MARK}, f"{MARK}-b", None]}},
            {**flagd, "targeting": {"cat": [MARK, "-no-such-variant"]}},
            {**flagd, "defaultVariant": f"{MARK}-invalid"},
            {"enabled": True, "enabled_fro": {"users": [CUSTOMER]}},
            {MARK: MARK},
        ]
    )


def marked_group(random, depth):
    listed = random.sample("abcd", 2)
    group = {name: marked_key(random, "public" if name in listed else MARK) for name in "abcd"}
    group[f"{MARK}-flag"] = {"enabled": True, "enabled_for": marked_audience(random)}
    group["exceptions"] = {name: {f"{MARK}-flag": "exceptional" if name in listed else MARK} for name in "abcd"}
    group["segments"] = {
        f"{MARK}-staff": {"users": [CUSTOMER], "browser_flags": ["users"]},
        "bare": [CUSTOMER],
        "browser_flags": ["bare", f"{MARK}-staff"],
    }
    group[random.choice(["shop.a", "shop.b", "a.variant"])] = MARK  # may take the name of a listed key
    if depth:
        group[random.choice(["shop", "flags"])] = marked_group(random, depth - 1)
    names = [*listed, "segments", "exceptions", "shop", "flags", "shop.c", "*", "browser_flags", f"{MARK}-missing"]
    as_object = dict.fromkeys("abcd", random.choice([False, 1, "true"])) | dict.fromkeys(names, True)
    group["browser_flags"] = random.choice([names, as_object])
    return group


class PrivacyTests(SynchronousTestCase):
    def test_no_response_has_a_mark(self):
        node = PublicNode({}, serves=False)
        shared = {"metadata": {MARK: MARK}, "$evaluators": {MARK: {"in": [{"var": "targetingKey"}, [CUSTOMER]]}}}
        seen = b""
        for seed in range(20):
            document = marked_group(Random(seed), 2) | shared
            node.receive_value(document)
            bodies = (body_of(CUSTOMER), body_of("bob"), b"", b"[]", b"{")
            responses = [node.visit(body=body) for body in bodies]
            for name in export(document).named:
                response = node.visit(f"POST {FLAGS}/{name}", bodies[0])
                if response.json != {"key": name, "errorCode": "FLAG_NOT_FOUND"}:  # that only repeats the request
                    responses.append(response)
            for response in responses:
                assert MARK not in repr(response), seed
                seen += response.body
        for expected in (b'"public"', b'"public-b"', b'"exceptional"', b'.variant"', b"GENERAL", b"INVALID_CONTEXT"):
            assert expected in seen


USERS = ("ann", "bob", "eve")
HALF = {"percent": 50, "users": []}
START = {
    "segments": {"staff": HALF, "large": {"users": []}, "blocked": {"users": []}},
    "$evaluators": {"vip": {"in": [{"var": "targetingKey"}, []]}},
    "shop": {
        "checkout": True,
        "nav": {"enabled": True, "enabled_for": {"segments": ["staff"]}},
        "cart": {"enabled": True, "enabled_for": {"percent": 100}, "disabled_for": {"segments": ["blocked"]}},
        "theme": {"enabled": True, "enabled_for": {"percent": 100}, "split": {"dark": 1, "light": 1}},
        "sale": {**ON, "targeting": {"if": [{"$ref": "vip"}, "on", "off"]}},
        "upload_mb": 10,
        "big": {"enabled": True, "enabled_for": {"users": ["ann"], "rules": {"r": {"segments": ["large"]}}}},
        "exceptions": {"upload_mb": {"big": 500}},
        "browser_flags": dict.fromkeys(["checkout", "nav", "cart", "theme", "sale", "upload_mb"], True),
    },
}


def edits(random):
    """Return a merge patch for each way in which a public flag can change."""
    users = random.sample(USERS, random.randrange(4))
    return {
        "value": {"shop": {"checkout": random.choice([True, False, 1, 1.0, None])}},
        "audience": {"shop": {"cart": {"enabled_for": {"percent": random.choice([0, 100, 100])}}}},
        "split": {"shop": {"theme": {"split": {"dark": random.choice([0, 1, 99])}}}},
        "excluded segment": {"segments": {"blocked": {"users": users}}},
        "nearer segment with another seed": {"shop": {"segments": {"staff": random.choice([HALF, None])}}},
        "shared rule": {"$evaluators": {"vip": {"in": [{"var": "targetingKey"}, users]}}},
        "exception": {"shop": {"exceptions": {"upload_mb": {"big": random.randrange(100)}}}},
        "exception's flag": {"shop": {"big": {"enabled_for": {"users": users[:1]}}}},
        "exception's segment": {"segments": {"large": {"users": users}}},
        "list": {"shop": {"browser_flags": {"margin": random.choice([True, None])}}},
    }


class ChangeTests(SynchronousTestCase):
    def setUp(self):
        self.node = PublicNode(patched(START, {"shop": {"margin": 12}}), "--ofrep")
        self.held = {user: self.node.poll(user) for user in USERS}

    def poll_all(self):
        """Poll as each user's tab does, and compare its flags with those of `--ofrep`. Return whether any changed."""
        has_changed = False
        listed = self.node.store.current.value["shop"]["browser_flags"]
        names = {"shop.theme.variant", *(f"shop.{name}" for name in listed)}
        for user, old in self.held.items():
            response = self.node.poll(user, old.headers["etag"])
            if response.status != 304:
                self.held[user] = response
                has_changed |= response.body != old.body
            every = values_in(self.node.request("POST", FLAGS, body_of(user)))
            expected = {name: repr(value) for name, value in every.items() if name in names}
            assert {name: repr(value) for name, value in values_in(self.held[user]).items()} == expected
            assert self.node.poll(user, self.held[user].headers["etag"]).status == 304
        return has_changed

    def write(self, patch, query=""):
        response = self.node.request("PATCH", f"/v1/value?force=true{query}", json.dumps(patch).encode())
        assert response.status == 200, response.body

    def test_no_write_is_hidden(self):
        random = Random(1)
        changes = Counter()
        for _, kind in product(range(6), edits(random)):
            self.write(edits(random)[kind])
            changes[kind] += self.poll_all()
        assert all(changes.values()), changes

    def test_no_expiry_is_hidden(self):
        random = Random(2)
        changes = Counter()
        for _, kind in product(range(4), ("value", "excluded segment", "exception", "list")):
            with as_in_0_15():
                self.write(edits(random)[kind], "&for=5")
            self.poll_all()
            self.node.clock.pump([1] * 7)
            changes[kind] += self.poll_all()
        assert all(changes.values()), changes

    def test_another_user_does_not_match_a_tag(self):
        assert self.node.poll("bob", self.held["ann"].headers["etag"]).status == 200
