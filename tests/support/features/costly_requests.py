"""Previews and dry runs that fit all limits on bytes and keys, but whose work is a product of two of them.

`KNOWN` has the shapes that have stalled a node. `random_request` combines such dimensions in new ways.
"""

import json
import random
from collections.abc import Callable
from typing import Any, NamedTuple

from onevalue.document.paths import patch_at, patched, path_text
from onevalue.document.values import ITEMS_MAX, VALUE_SIZE_DEFAULT, canonical, count_items

PREVIEW = "/v1/page/preview"
DRY_RUN = "/v1/value/dry-run"


class CostlyRequest(NamedTuple):
    """A request, and the document that the node has before it."""

    document: Any
    method: str
    path: str
    body: bytes


def dry_run(document, patch, query=""):
    return CostlyRequest(document, "PATCH", DRY_RUN + query, canonical(patch))


def preview(document, action, path, text):
    return CostlyRequest(document, "POST", PREVIEW, canonical({"action": action, "path": path, "text": text}))


def paste(document, name, flag, segments):
    copy = {"copied_flag": path_text((name,)), "document": {name: flag, "segments": segments}, "settings": []}
    return preview(document, "paste", ".", json.dumps(copy))


def numbered(count, value=True, prefix="n"):
    return {f"{prefix}{number}": value for number in range(count)}


def _flag(**audience):
    return {"enabled": True, "enabled_for": audience}


def shared_segment(flag_count, user_count):
    flags = numbered(flag_count, _flag(segments=["big"]), "f")
    return {**flags, "segments": {"big": {"users": numbered(user_count, prefix="")}}}


def own_segments(count):
    """Return a document in which each flag has its own segment, and a patch that rewrites all those."""
    flags = {f"f{number}": _flag(segments=[f"n{number}"]) for number in range(count)}
    document = {**flags, "segments": numbered(count, {"users": "ann"})}
    return document, {"segments": numbered(count, {"users": ["bob"]})}


def _long_name(switch_count):
    return {"x" * 100_000: numbered(switch_count)}


def _many_segments(count):
    segments = numbered(count, {"users": ["ann"]})
    return paste({"on": True}, "pasted", _flag(segments=[*segments]), segments)


KNOWN: dict[str, Callable[[], CostlyRequest]] = {
    "10,000 switches below a name of 100,000 characters": lambda: dry_run({"on": True}, _long_name(10_000)),
    "60,000 such switches, forced": lambda: dry_run({"on": True}, _long_name(60_000), "?force=true"),
    "10,000 such switches, in the web UI": lambda: preview({"on": True}, "add", ".a", json.dumps(_long_name(10_000))),
    "one more user in a segment of 10,000 that 2,000 flags name": lambda: preview(
        shared_segment(2000, 10_000), "include", ".segments.big", "users=ann"
    ),
    "an attribute for a segment of 50,000 that 7,000 flags name": lambda: dry_run(
        shared_segment(7000, 50_000), {"segments": {"big": {"plan": "pro"}}}
    ),
    "a new segment for each of 5,000 flags": lambda: dry_run(*own_segments(5000)),
    "a paste of 17,000 segments": lambda: _many_segments(17_000),
    "a paste of a flag with 100,000 dots in its name": lambda: paste({"on": True}, "." * 100_000, True, {}),
    "a new key that resembles 5,000 others": lambda: dry_run(numbered(5000, prefix="ab" * 50), {"ab" * 51: True}),
    "60,000 keys at depth 61": lambda: dry_run({"on": True}, patch_at(("a",) * 60, numbered(60_000))),
}


def random_request(seed):
    """Return a request of which two or three dimensions are as large as the limits allow."""
    rng = random.Random(seed)
    large = rng.sample(_SIZES, rng.choice((2, 3)))
    sizes = {name: rng.choice((30, 1000, 5000, 50_000)) if name in large else rng.randrange(3) for name in _SIZES}
    shape = _Shape(**sizes, prefix=rng.choice(_PREFIXES), style=rng.choice(_STYLES))
    while not _fits(document := shape.document()):
        name = max(large, key=lambda name: getattr(shape, name) * rng.random())
        shape = shape._replace(**{name: getattr(shape, name) * 2 // 3})
    return rng.choice(_REQUESTS)(rng, shape, document)


class _Shape(NamedTuple):
    """The dimensions of a document. All but the last two are counts."""

    flags: int
    segments: int
    users: int
    attributes: int
    rules: int
    exceptions: int
    public_flags: int
    list_elements: int
    prefix: tuple[str, ...]
    style: str

    def document(self):
        if (self.flags + 1) * (self.segments + 1) > ITEMS_MAX:  # serializing it could exhaust the memory
            return None
        segment = {"users": numbered(self.users), **numbered(self.attributes, "x", "a")}
        if self.rules:
            segment["rules"] = numbered(min(self.rules, 50), {"plan": "pro", "percent": 5})
        group = numbered(self.flags + 1, self.flag(), "f")
        group["segments"] = {"big": segment, **numbered(self.segments, {"users": ["ann"]}, "s")}
        group["limit"] = 5
        group["exceptions"] = {"limit": {f"e{number}": number for number in range(self.exceptions)}}
        group |= numbered(self.exceptions, _flag(segments=["big"]), "e")
        group["browser_flags"] = numbered(self.public_flags, prefix="f")
        group["list"] = [{"a": number} for number in range(self.list_elements)]
        shared = {"big": {"or": [{"==": [{"var": "id"}, name]} for name in numbered(self.rules + 1)]}}
        return {**patch_at(self.prefix, group), "$evaluators": shared}

    def flag(self):
        segments = ["big", *numbered(self.segments, prefix="s")]
        if self.style == "plain":
            return True
        if self.style == "flagd":
            rule = {"if": [{"$ref": "big"}, "on", "off"]}
            variants = {"on": True, "off": False}
            return {"state": "ENABLED", "variants": variants, "defaultVariant": "off", "targeting": rule}
        if self.style == "excluding":
            return {**_flag(percent=50), "disabled_for": {"segments": segments}}
        return _flag(segments=segments)


_SIZES = _Shape._fields[:-2]
_PREFIXES = ((), (), ("shop",), ("flags",), ("a",) * 6, ("a",) * 55, ("x" * 150,), ("x" * 50_000,), ("x." * 5000,))
_STYLES = ("audience", "audience", "excluding", "flagd", "plain")


def _fits(document):
    if document is None:
        return False
    text = canonical(document)
    return len(text) < 0.95 * VALUE_SIZE_DEFAULT and count_items(text) < 0.95 * ITEMS_MAX


def _patch(rng, shape):
    """Return a change of what many keys depend on, or of many keys."""
    if rng.random() < 0.1:
        return {"$evaluators": {"big": {"or": [True]}}}
    switched = {"plain": False, "flagd": {"state": "DISABLED"}}.get(shape.style, {"enabled": False})
    changes = [
        {"segments": {"big": {"users": {"ann": True}}}},
        {"segments": {"big": {"users": {"n0": None}}}},
        {"segments": {"big": {"users": None, "plan": "pro"}}},
        {"segments": {"big": {"rules": {"n0": {"plan": "free"}}}}},
        {"segments": None},
        {"limit": 6},
        {"browser_flags": None, "exceptions": None},
        {"list": [{"a": -number} for number in range(shape.list_elements)]},
        numbered(shape.flags + 1, switched, "f"),
        numbered(shape.flags + 1, None, "f"),
        {"f" * rng.choice((2, 150, 3000)): True},
    ]
    return patch_at(shape.prefix, rng.choice(changes))


def _dry_patch(rng, shape, document):
    return dry_run(document, _patch(rng, shape), rng.choice(("", "?force=true", "?for=60")))


def _dry_put(rng, shape, document):
    new = patched(document, _patch(rng, shape))
    return CostlyRequest(document, "PUT", DRY_RUN + "?force=true", canonical(new))


def _creation(rng, _shape, document):
    small = {"on": True}
    return rng.choice(
        (
            dry_run(small, document, rng.choice(("", "?force=true", "?for=60"))),
            preview(small, "add", ".new", json.dumps(document)),
            preview(small, "review", ".", json.dumps(document)),
        )
    )


def _review(rng, shape, document):
    return preview(document, "review", ".", json.dumps(patched(document, _patch(rng, shape))))


def _edit(rng, shape, document):
    names = "\n".join(numbered(rng.choice((1, 1500, 200_000)), prefix="users=a"))
    action, key, text = rng.choice(
        (
            ("include", ("segments", "big"), names),
            ("exclude", ("segments", "big"), "users=n0"),
            ("keep_out", ("f0",), names),
            ("percent", ("f0",), "3"),
            ("off", ("f0",), ""),
            ("off", ("e0",), ""),
            ("set", ("limit",), "7"),
            ("set", ("list",), "[]"),
            ("remove", ("segments",), ""),
            ("remove", ("limit",), ""),
            ("remove", (), ""),
            ("copy", ("f0",), ""),
            ("evaluate", ("limit",), names),
        )
    )
    return preview(document, action, path_text((*shape.prefix, *key) or ("f0",)), text)


def _paste(rng, shape, document):
    copy = {"copied_flag": path_text((*shape.prefix, "f0")), "document": document, "settings": []}
    stored = rng.choice(({"on": True}, patched(document, _patch(rng, shape))))
    return preview(stored, "paste", ".", json.dumps(copy))


_REQUESTS = (_dry_patch, _dry_put, _creation, _creation, _review, _edit, _edit, _paste)
