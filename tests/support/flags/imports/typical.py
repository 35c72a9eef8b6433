"""Thirty flags of the kinds that teams keep in LaunchDarkly."""

from tests.support.flags.imports.launchdarkly import (
    clause,
    environment,
    flag,
    in_segments,
    rollout,
    rule,
    segment,
    serve,
    target,
)

ON = serve(0)
OFF = serve(1)
PRO = clause("plan", "in", "pro")
HALF = rollout({0: 50, 1: 50})
COLOURS = ["control", "green"]

SEGMENTS = {
    "staff": segment({"clauses": [clause("email", "endsWith", "@shop.example")]}, included=["cy"], excluded=["bob"]),
    "beta-testers": segment(included=["ann", "007"]),
}
FLAGS = {
    "checkout": flag(default=0),
    "old-search": flag(default=0, on=False),
    "dark-launch": flag(),
    "nav": flag(default=rollout({0: 25, 1: 75})),
    "testers": flag(targets=[target(0, "ann", "bob")]),
    "all-but-one": flag(default=0, targets=[target(1, "bob")]),
    "customers": flag(contextTargets=[target(0, "acme", kind="org")]),
    "staff-tools": flag(rule(ON, in_segments("staff"))),
    "staff-then-half": flag(rule(ON, in_segments("staff", "beta-testers")), default=HALF),
    "not-for-testers": flag(rule(ON, in_segments("beta-testers", negate=True))),
    "pro-in-germany": flag(rule(HALF, PRO, clause("country", "in", "DE"))),
    "paid": flag(rule(ON, clause("plan", "in", "free", negate=True))),
    "embargo": flag(rule(OFF, clause("country", "in", "NO")), default=0, targets=[target(0, "ann")]),
    "plans-in-stages": flag(rule(HALF, PRO), rule(ON, clause("plan", "in", "team"))),
    "large-accounts": flag(rule(ON, clause("seats", "greaterThanOrEqual", 50))),
    "test-accounts": flag(rule(ON, clause("email", "contains", "+test"))),
    "new-accounts": flag(rule(ON, clause("created", "after", 1767225600000))),
    "opted-in": flag(rule(ON, clause("beta", "in", True))),
    "new-apps": flag(rule(ON, clause("app", "semVerLessThan", "2.10.0", negate=True))),
    "newer-apps": flag(rule(ON, clause("app", "semVerGreaterThan", "2.10.0"))),
    "pattern": flag(rule(ON, clause("email", "matches", "^a"))),
    "by-organization": flag(default=rollout({0: 25, 1: 75}, contextKind="org")),
    "wallet": flag(rule(ON, PRO), prerequisites=[{"key": "checkout", "variation": 0}]),
    "read-only": flag(offVariation=0),
    "button": flag(default=HALF, values=COLOURS, offVariation=0, targets=[target(1, "ann"), target(0, "bob")]),
    "pro-button": flag(rule(HALF, PRO), default=0, values=COLOURS, offVariation=0),
    "pricing": flag(default=rollout({0: 50, 1: 50}, contextKind="org"), values=COLOURS, offVariation=0),
    "rate-limit": flag(
        rule(serve(2), PRO), rule(serve(1), clause("plan", "in", "team")), default=0, values=[10, 100, 500]
    ),
    "retries": flag(
        rule(serve(1), in_segments("staff")), default=0, values=[{"count": 1}, {"count": 3}], offVariation=0
    ),
    "hosts": flag(values=[["a"], ["a", "b"]]),
}
TYPICAL = environment(FLAGS, SEGMENTS)
