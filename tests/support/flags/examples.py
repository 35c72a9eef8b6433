"""One example of each form that a flag can have. Every view and editor of flags is tested with all of them.

Add a new form here first: the tests then show which of those has forgotten it.
"""

from typing import NamedTuple

PATH = ("shop", "nav")


class Example(NamedTuple):
    """The flag `.shop.nav`.

    Attributes:
        words: what any description of who gets it must mention.
        inside: the attributes with which the user ann gets it.
        outside: those with which she does not; None if there are none.
        beside: other keys of `.shop`.
    """

    flag: object
    state: str
    words: tuple
    inside: dict
    outside: dict | None = None
    beside: dict | None = None

    @property
    def document(self):
        return {"shop": {"nav": self.flag, **(self.beside or {})}}


def on_for(disabled_for=None, **entries):
    flag = {"enabled": True, "enabled_for": entries}
    return flag if disabled_for is None else {**flag, "disabled_for": disabled_for}


def with_rule(**conditions):
    return on_for(rules={"r": conditions})


PRO = {"plan": "pro"}
FREE = {"plan": "free"}
STAFF = {"rules": {"by_email": {"email": {"ends_with": "@shop.example"}}}}
APPS = {
    "ios": {"os": "ios", "app_version": {"version_at_least": "2.10"}},
    "android": {"os": "android", "app_version": {"version_at_least": "5.1"}},
}
FLAGD = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "off"}

EXAMPLES = {
    "a switch": Example(True, "on", (), {}),
    "everyone": Example(on_for(percent=100), "on", (), {}),
    "a percentage": Example(on_for(percent="99.9%"), "partly on", ("99.9%",), {}),
    "lists": Example(on_for(users=["acme"], plan="pro"), "partly on", ("acme", "pro", ", or "), PRO, FREE),
    "an exclusion": Example(on_for(FREE, percent=100), "partly on", ("except", "free"), PRO, FREE),
    "a split": Example({**on_for(percent=100), "split": {"dark": 1, "light": 3}}, "partly on", ("dark 25%",), {}),
    "a rule": Example(
        with_rule(plan="pro", country="DE", percent=99.9),
        "partly on",
        ("99.9% of users with plan pro and country DE",),
        {**PRO, "country": "DE"},
        {**FREE, "country": "DE"},
    ),
    "two rules": Example(
        on_for(rules=APPS),
        "partly on",
        ("android and app_version from 5.1, or ", "2.10"),
        {"os": "android", "app_version": "5.1"},
        {"os": "ios", "app_version": "2.9"},
    ),
    "a negation": Example(with_rule(plan={"not": "free"}), "partly on", ("other than free",), PRO, {}),
    "a share of organizations": Example(
        with_rule(percent=99.9, percent_by="org"), "partly on", ("org",), {"org": 7}, {}
    ),
    "a rule that keeps out": Example(
        on_for({"rules": {"small": {"seats": {"below": 5}}}}, percent=100),
        "partly on",
        ("except users with seats below 5",),
        {"seats": 5},
        {},
    ),
    "a rule with a segment": Example(
        with_rule(segments=["staff"], plan="pro"),
        "partly on",
        ("staff", "pro"),
        {**PRO, "email": "ann@shop.example"},
        {**PRO, "email": "ann@example.com"},
        {"segments": {"staff": STAFF}},
    ),
    "an exception": Example(
        on_for(plan="pro"),
        "partly on",
        ("pro",),
        PRO,
        FREE,
        {"upload_mb": 25, "exceptions": {"upload_mb": {"nav": 500}}},
    ),
    "flagd's format": Example(
        {**FLAGD, "targeting": {"if": [{"==": [{"var": "plan"}, "pro"]}, "on", "off"]}},
        "partly on",
        ("rules",),
        PRO,
        FREE,
    ),
}
