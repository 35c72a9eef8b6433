"""Build LaunchDarkly's data, by hand and at random. The random rules use few values, so that they overlap."""

USERS = ["ann", "bob", "cy", "007", "zoë"]
ORGS = ["acme", "initech", "umbrella"]
ATTRIBUTES = {
    "plan": ["pro", "team", "free", ["free", "pro"]],
    "country": ["DE", "NO", "US"],
    "groups": [["admin"], ["admin", "blocked"], ["beta", "blocked"], "beta"],
    "email": ["ann@shop.example", "bob+test@shop.example", "cy@other.example"],
    "seats": [-1, 0, 49, 50, 50.5, 51],
    "beta": [True, False],
    "anonymous": [True, False],
    "created": [1767225599999, 1767225600000, 1767225600001],
    "app": ["2.9.0", "2.10", "2.10.0", "2.10.0-rc.1", "2.10.0+build", "2.10.1-rc.1", "2.10.1", "3"],
    "address": [{"city": "Oslo"}, {"city": "Bonn"}],
}
VARIATIONS = [
    ["control", "green", "blue"],
    ["off", "a b", "on"],
    [10, 1000, 0.5],
    [{"rps": 1}, {"rps": 10, "hosts": ["a"]}],
]
SEGMENT_COUNT = 12


def clause(attribute, operator, *values, kind="user", negate=False):
    return {"contextKind": kind, "attribute": attribute, "op": operator, "values": [*values], "negate": negate}


def in_segments(*keys, negate=False):
    return clause("", "segmentMatch", *keys, negate=negate)


def serve(index):
    return {"variation": index}


def rollout(percents, **options):
    entries = [{"variation": index, "weight": percent * 1000} for index, percent in percents.items()]
    return {"rollout": {"contextKind": "user", "variations": entries, **options}}


def rule(outcome, *clauses):
    return {"id": "rule", "clauses": [*clauses], **outcome}


def target(index, *keys, kind="user"):
    return {"contextKind": kind, "variation": index, "values": [*keys]}


def flag(*rules, default=1, values=(True, False), **fields):
    """By default, it is a boolean flag that is false for whomever no rule matches."""
    fallthrough = serve(default) if isinstance(default, int) else default
    usual = {"on": True, "offVariation": 1, "targets": [], "prerequisites": [], "salt": "s", "version": 1}
    return usual | {"variations": [*values], "rules": [*rules], "fallthrough": fallthrough, "deleted": False} | fields


def segment(*rules, **fields):
    return {"included": [], "excluded": [], "rules": [*rules], "salt": "s", "version": 1} | fields


def environment(flags, segments=None):
    def with_keys(records):
        return {key: {"key": key} | record for key, record in records.items()}

    return {"flags": with_keys(flags), "segments": with_keys(segments or {})}


def random_clause(random, segment_count=SEGMENT_COUNT):
    def some(values):
        return random.sample(values, random.choice([1, 1, 2]))

    segments = [f"segment-{number}" for number in range(segment_count)] or ["missing"]
    comparison = random.choice(["lessThan", "lessThanOrEqual", "greaterThan", "greaterThanOrEqual"])
    usual = [
        clause("key", "in", *some(USERS)),
        clause("key", "in", *some(ORGS), kind="org"),
        clause("tier", "in", "gold", kind="org"),
        clause("plan", "in", *some(["pro", "team", "free"])),
        clause("plan", "in", *some(["pro", "team", "free"])),
        clause("country", "in", *some(["DE", "NO", "US"])),
        clause("groups", "in", *some(["admin", "beta", "blocked"])),
        clause("email", random.choice(["startsWith", "endsWith", "contains"]), *some(["ann", "+test", "shop.example"])),
        clause("seats", comparison, *some([0, 50, 50.5])),
        clause("beta", "in", random.random() < 0.5),
        in_segments(random.choice(segments)),
        in_segments(random.choice(segments), random.choice(segments)),
    ]
    rare = [
        clause("seats", "in", *some([0, 50, 50.5])),
        clause("anonymous", "in", random.random() < 0.5),
        clause("created", random.choice(["before", "after"]), random.choice([1767225600000, "2026-01-01T00:00:00Z"])),
        clause("app", random.choice(["semVerLessThan", "semVerEqual", "semVerGreaterThan"]), *some(["2.10.0", "3"])),
        clause("app", "semVerLessThan", random.choice(["2.10.0-rc.2", "v2.10.0"])),
        clause("/address/city", "in", "Oslo"),
        clause("/address/city", "in", "Oslo", kind=None),  # without a kind, it is no path
        clause("kind", "in", random.choice(["user", "org"])),
        clause("key", "startsWith", "a"),
        clause("key", random.choice(["in", "lessThan"]), 7, 8),
        clause("email", "matches", "^a"),
        clause("email", "unknown", "a"),
        clause("plan", "in", *random.choice([[], [""], ["", "pro"], ["pro", 5]])),
        in_segments("missing"),
    ]
    return random.choice(usual if random.random() < 0.8 else rare) | {"negate": random.random() < 0.15}


def _random_clauses(random, segment_count=SEGMENT_COUNT):
    [count] = random.choices([0, 1, 2, 3], [1, 30, 12, 3])
    return [random_clause(random, segment_count) for _ in range(count)]


def _random_outcome(random, count, rollout_chance):
    if random.random() > rollout_chance:
        return serve(random.randrange(count))
    first, second = random.sample(range(count), 2)
    percent = random.choice([0, 25, 25, 50, 75])
    rest = random.choice([100 - percent, 100 - percent, 25])  # the last variation takes what is left
    options = random.choice([{}, {}, {}, {"contextKind": "org"}, {"bucketBy": "country"}, {"seed": 7}])
    if random.random() < 0.2:
        options |= {"kind": "experiment"}
    return rollout({first: percent, second: rest}, **options)


def _random_targets(random, count):
    users = random.sample(USERS, 2)
    indexes = random.sample(range(count), random.choice([0, 0, 1, 2]))
    targets = [target(index, user) for index, user in zip(indexes, users, strict=False)]
    if random.random() < 0.7:
        return {"targets": targets}
    places = [*(target(index) for index in indexes), target(random.randrange(count), random.choice(ORGS), kind="org")]
    random.shuffle(places)
    return {"targets": targets, "contextTargets": places}


def random_flag(random, parent_keys):
    values = random.choice([[True, False], [False, True]] if random.random() < 0.6 else VARIATIONS)
    count = len(values)
    rule_count = random.choice([0, 1, 1, 2, 2, 3, 4])
    rules = [rule(_random_outcome(random, count, 0.25), *_random_clauses(random)) for _ in range(rule_count)]
    usual_off = values.index(False) if isinstance(values[0], bool) else 0
    [off] = random.choices([usual_off, random.randrange(count), None], [17, 2, 1])
    parents = random.sample(parent_keys, min(len(parent_keys), random.choice([0, 0, 0, 0, 1, 2])))
    return flag(
        *rules,
        default=_random_outcome(random, count, 0.35),
        values=values,
        on=random.random() < 0.9,
        offVariation=off,
        prerequisites=[{"key": key, "variation": random.randrange(2)} for key in parents],
        **_random_targets(random, count),
    )


def _random_segment(random, number):
    rules = []
    for _ in range(random.choice([0, 1, 1, 2])):
        share = random.choice([{}, {}, {}, {"weight": 50_000}, {"weight": 25_000, "rolloutContextKind": "org"}])
        rules.append({"clauses": _random_clauses(random, number), **share})
    orgs = [{"contextKind": "org", "values": [random.choice(ORGS)]}]
    return segment(
        *rules,
        included=random.sample(USERS, random.choice([0, 1, 2])),
        excluded=random.sample(USERS, random.choice([0, 0, 1])),
        includedContexts=orgs if random.random() < 0.2 else [],
        excludedContexts=orgs if random.random() < 0.1 else [],
    )


def random_environment(random, flag_count):
    flags = {}
    parent_keys = []
    for number in range(flag_count):
        key = f"flag.{number}"
        flags[key] = random_flag(random, parent_keys[-20:])
        if isinstance(flags[key]["variations"][0], bool) or random.random() < 0.1:
            parent_keys.append(key)
    return environment(flags, {f"segment-{number}": _random_segment(random, number) for number in range(SEGMENT_COUNT)})


def random_check(random):
    """Return our user and attributes, and the same as LaunchDarkly's context."""
    presence = random.choice([0.5, 0.9, 1])
    attributes = {name: random.choice(values) for name, values in ATTRIBUTES.items() if random.random() < presence}
    user = random.choice(USERS)
    org = {"key": random.choice(ORGS), "tier": random.choice(["gold", "silver"])}
    if random.random() < 0.1:
        return None, {"org": org}, {"kind": "org", **org}
    if random.random() > presence:
        return user, attributes, {"kind": "user", "key": user, **attributes}
    return user, attributes | {"org": org}, {"kind": "multi", "user": {"key": user, **attributes}, "org": org}
