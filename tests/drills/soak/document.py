"""The document of the drill: 5,000 described flags of twenty teams, and some settings.

A key is a dotted path. Three teams write the keys of `initial_keys`:

- A switch, such as `team00.checkout_step_0020.enabled`, is a boolean.
- A limit, such as `team00.limit_030`, holds the number of the write that set it, so its value identifies that write.

Each rollout and each ramp changes a key of its own, from 0 to `RELEASED`. All other keys must stay as they are.
"""

from functools import cache

from onevalue.document.paths import ABSENT, find, patched
from tools.bench.documents import TEAM_COUNT, described_flags

FLAG_COUNT = 5000
TEAMS = ("team00", "team01", "team02")
SWITCHES_PER_TEAM = 10
LIMITS_PER_TEAM = 120

RELEASE_TEAM = "team19"
RELEASES_MAX = FLAG_COUNT // TEAM_COUNT  # of each kind, because each ramp takes one of the team's flags
FIRST_STEP = 10  # of a ramp, in percent
RELEASED = 100


@cache
def _flags():
    groups = {}
    for team, name, flag in described_flags(FLAG_COUNT):
        groups.setdefault(team, {})[name] = flag
    return groups


def initial_keys():
    keys = {}
    for team in TEAMS:
        for name in list(_flags()[team])[:SWITCHES_PER_TEAM]:
            keys[f"{team}.{name}.enabled"] = True
        for number in range(LIMITS_PER_TEAM):
            keys[f"{team}.limit_{number:03}"] = 0
    return keys


def is_switch(key):
    return key.endswith(".enabled")


@cache
def rollout_keys():
    return [f"{RELEASE_TEAM}.workers_{number:03}" for number in range(RELEASES_MAX)]


@cache
def ramp_keys():
    return [f"{RELEASE_TEAM}.{name}.enabled_for.percent" for name in _flags()[RELEASE_TEAM]]


def flag_of(ramp_key):
    return ramp_key.removesuffix(".enabled_for.percent")


def release_keys():
    return [*rollout_keys(), *ramp_keys()]


def initial_document():
    keys = initial_keys() | dict.fromkeys(release_keys(), 0)
    return with_keys(_flags(), keys)


def with_keys(document, keys):
    return patched(document, nested(keys))


def nested(keys):
    """Return the merge patch that sets these keys."""
    patch = {}
    for key, value in keys.items():
        *parents, name = key.split(".")
        parent = patch
        for step in parents:
            parent = parent.setdefault(step, {})
        parent[name] = value
    return patch


def values_of(keys, document):
    """Return the values of those keys that the document has."""
    values = {}
    for key in keys:
        value = find(document, tuple(key.split(".")))
        if value is not ABSENT:
            values[key] = value
    return values
