"""Build Unleash's data, by hand and at random. The random strategies use few values, so that they overlap."""

import json
from copy import deepcopy

FIELDS = {
    "userId": ["ann", "Ann", "bob", "007", "7", "1e3", "1000", "zoë"],
    "sessionId": ["s1", "s2", "s3"],
    "remoteAddress": ["192.0.2.1", "192.0.2.2", "192.0.2.3"],
    "country": ["DE", "de", "NO", "US"],
    "email": ["ann@shop.example", "BOB@SHOP.EXAMPLE", "ann@other.example"],
    "seats": [-1, 0, 4, 5, "5", 5.5, 6],
    "app": ["2.9.0", "2.10.0", "2.10.0-rc.1", "2.10.0+build", "2.10.1-rc.1", "2.10.1"],
}
UNUSUAL = [
    {"operator": "NUM_GT", "value": "many"},
    {"operator": "DATE_AFTER", "value": "soon"},
    {"operator": "DATE_AFTER", "value": "2026-01-01T00:00:00.000Z", "contextName": "currentTime"},
    {"operator": "STR_ENDS_WITH", "values": []},
    {"operator": "IN", "values": ["corp\\"]},
    {"operator": "IN", "values": ['say "hi"']},
    {"operator": "SEMVER_GT", "value": "2.10"},
    {"operator": "SEMVER_GT", "value": "v2.10.0"},
    {"operator": "REGEX", "value": "^a"},
    {"operator": "REGEX", "value": "("},
    {"operator": "IN_CIDR", "values": ["192.0.2.0/24"]},
    {"operator": "UNKNOWN", "values": ["ann"]},
]
SEGMENT_COUNT = 20


def constraint(field, operator, *values, **fields):
    return {"contextName": field, "operator": operator, "values": [*values], **fields}


def constrained(*constraints, **fields):
    return {"name": "default", "constraints": [*constraints], **fields}


def rollout(percent, stickiness="default", group="launch", **fields):
    parameters = {"rollout": str(percent), "stickiness": stickiness, "groupId": group}
    return {"name": "flexibleRollout", "parameters": parameters, **fields}


def variant(name, weight, payload=None, **fields):
    if payload is not None:
        kind = {str: "string", dict: "json"}.get(type(payload), "number")
        fields["payload"] = {"type": kind, "value": payload if kind == "string" else json.dumps(payload)}
    return {"name": name, "weight": weight, **fields}


def feature(*strategies, **fields):
    return {"project": "shop", "enabled": True, "strategies": [*strategies], **fields}


def environment(features, segments=()):
    named = [{"name": name} | fields for name, fields in features.items()]
    return {"version": 2, "features": named, "segments": [*segments]}


def as_tables(data):
    """Return the same flags as the Export button saves them."""
    tables = {"features": [], "featureStrategies": [], "featureEnvironments": [], "dependencies": []}
    for each in deepcopy(data["features"]):
        key = {"featureName": each["name"], "environment": "production"}
        strategies = each.pop("strategies") or [{"name": "default"}]
        rows = [strategy | key | {"sortOrder": place} for place, strategy in enumerate(strategies)]
        tables["featureStrategies"] += reversed(rows)
        tables["featureEnvironments"].append(
            {"enabled": each.pop("enabled"), "variants": each.pop("variants", []), **key}
        )
        tables["dependencies"].append({"feature": each["name"], "dependencies": each.pop("dependencies", [])})
        tables["features"].append(each)
    return tables | {"segments": data["segments"]}


def random_constraint(random):
    name = random.choice(list(FIELDS))
    common = {"contextName": name, "inverted": random.random() < 0.2, "caseInsensitive": random.random() < 0.2}
    sign = random.choice(["EQ", "GT", "GTE", "LT", "LTE"])
    if random.random() < 0.05:
        return common | random.choice(UNUSUAL)
    if name == "seats":
        return common | {"operator": f"NUM_{sign}", "value": random.choice(["0", "5", "5.5"])}
    if name == "app":
        return common | {"operator": f"SEMVER_{sign}", "value": "2.10.0"}
    if name == "email":
        operator = random.choice(["STR_STARTS_WITH", "STR_ENDS_WITH", "STR_CONTAINS"])
        return common | {"operator": operator, "values": random.sample(["ann", "BOB", "@shop.example"], 2)}
    values = random.sample(FIELDS[name], random.choice([0, 1, 2, 2, 3, 3]))
    return common | {"operator": random.choice(["IN", "IN", "NOT_IN"]), "values": values}


def _random_variants(random, payloads):
    names = random.sample(sorted(payloads), random.choice([1, 2, 2]))
    first = random.choice([250, 500])
    return [variant(name, weight, payloads[name]) for name, weight in zip(names, [first, 1000 - first], strict=False)]


def _random_strategy(random, flag_name):
    # A shared group has 50% and 75%, so that its second segment has 50% too.
    group, percent = random.choice([(flag_name, 0), (flag_name, 25), *[(flag_name, 100)] * 4, ("a", 50), ("a", 75)])
    stickiness = random.choice(["default", "default", "userId", "country", "random"])
    parameters = {
        "default": {},
        "flexibleRollout": rollout(percent, stickiness, group)["parameters"],
        "userWithId": {"userIds": ", ".join(random.sample(FIELDS["userId"], 3))},
        "gradualRolloutUserId": random.choice([{"percentage": "100", "groupId": "old"}, {"percentage": "100"}]),
        "gradualRolloutSessionId": {"percentage": "50", "groupId": "old"},
        "gradualRolloutRandom": {"percentage": "100"},
        "remoteAddress": {"IPs": random.choice(["192.0.2.1, 192.0.2.3", "192.0.2.1, 192.0.2.2/31"])},
        "custom": {},
    }
    [name] = random.choices(list(parameters), [6, 14, 2, 1, 1, 1, 1, 1])
    return {
        "name": name,
        "parameters": parameters[name],
        "constraints": [random_constraint(random) for _ in range(random.choice([0, 0, 1, 1, 2]))],
        "segments": random.sample(range(SEGMENT_COUNT + 1), random.choice([0, 0, 0, 0, 1, 2])),  # one is not defined
    }


def _random_feature(random, name, earlier_names):
    strategies = [_random_strategy(random, name) for _ in range(random.choice([0, 1, 1, 1, 2, 3]))]
    fields = feature(*strategies, enabled=random.random() < 0.9)
    payloads = random.choice([{"a": None, "b c": None, "off": None}, {"a": "x", "b": "y"}, {"a": 1, "b": 2.5}])
    if random.random() < 0.2:
        for strategy in random.sample(strategies, random.randint(0, len(strategies))):
            strategy["variants"] = _random_variants(random, payloads)
    if random.random() < 0.2:
        fields["variants"] = _random_variants(random, payloads)
        stickiness = random.choice(["default", "country"])
        for each in fields["variants"]:
            field = random.choice(["userId", "userId", "country"])
            overrides = [{"contextName": field, "values": random.sample(FIELDS[field], 2)}]
            each |= {"stickiness": stickiness, "overrides": overrides if random.random() < 0.4 else []}
    if earlier_names and random.random() < 0.15:
        options = random.choice([{}, {}, {}, {"enabled": True}, {"enabled": False}, {"variants": ["a"]}])
        fields["dependencies"] = [{"feature": random.choice(earlier_names), **options}]
    return fields


def random_environment(random, flag_count):
    features = {}
    names = [f"flag-{number}" for number in range(flag_count)]
    for number, name in enumerate(names):
        features[name] = _random_feature(random, name, names[max(0, number - 20) : number])
    segments = [{"id": number, "constraints": [random_constraint(random)]} for number in range(SEGMENT_COUNT)]
    return environment(features, segments)


def random_check(random):
    """Return our user and attributes, and the same as Unleash's context."""
    presence = random.choice([0.6, 0.9, 1])
    attributes = {name: random.choice(values) for name, values in FIELDS.items() if random.random() < presence}
    context = {"properties": {}}
    for name, value in attributes.items():
        fields = context if name in {"userId", "sessionId", "remoteAddress"} else context["properties"]
        fields[name] = str(value)
    return attributes.pop("userId", None), attributes, context
