"""The document of the drill: 5,000 described flags of twenty teams, and some settings.

A key is a dotted path. Three teams write the keys of `initial_keys`:

- A switch, such as `team00.checkout_step_0020.enabled`, is a boolean.
- A limit, such as `team00.limit_030`, holds the number of the write that set it, so its value identifies that write.
  Some limits are the minimum of seats in a flag's rule.

Each rollout and each ramp changes a key of its own, from 0 to `RELEASED`. Half of the ramps raise a rule's
percentage. All other keys must stay as they are.

Browsers may see the switches, some limits and the keys of rollouts.
"""

from functools import cache

from onevalue.document.paths import ABSENT, find, patched
from tools.bench.documents import TEAM_COUNT, described_flags

FLAG_COUNT = 5000
TEAMS = ("team00", "team01", "team02")
SWITCHES_PER_TEAM = 10
LIMITS_PER_TEAM = 80
RULES_PER_TEAM = 40
PUBLIC_LIMITS_PER_TEAM = 10

RULE = "pro"
OUTSIDER = {"user": "ann", "plan": "free", "seats": 10**9}  # only the plan keeps this user out
INSIDER = "bob"  # has each flag with a switch, whenever it is on

RELEASE_TEAM = "team19"
RELEASES_MAX = FLAG_COUNT // TEAM_COUNT  # of each kind, because each ramp takes one of the team's flags
FIRST_STEP = 10  # of a ramp, in percent
RELEASED = 100


@cache
def _flags():
    groups = {}
    for team, name, flag in described_flags(FLAG_COUNT):
        flags = groups.setdefault(team, {})
        flags[name] = flag
        # Good and bad ramps alternate, so both get flags of each kind.
        if team in {*TEAMS, RELEASE_TEAM} and len(flags) % 4 in {0, 1}:
            flags[name] = {"enabled": True, "enabled_for": {"rules": {RULE: {"plan": "pro", "percent": 100}}}}
        if team in TEAMS and len(flags) <= SWITCHES_PER_TEAM:
            flags[name]["enabled_for"]["users"] = [INSIDER]
    return groups


def initial_keys():
    keys = {}
    for team in TEAMS:
        names = list(_flags()[team])
        for name in names[:SWITCHES_PER_TEAM]:
            keys[f"{team}.{name}.enabled"] = True
        for number in range(LIMITS_PER_TEAM):
            keys[f"{team}.limit_{number:03}"] = 0
        # These flags stay on, because a provider can read a rule's condition only by evaluating it.
        ruled = [name for name in names[SWITCHES_PER_TEAM:] if "rules" in _flags()[team][name]["enabled_for"]]
        for name in ruled[:RULES_PER_TEAM]:
            keys[f"{team}.{name}.enabled_for.rules.{RULE}.seats.at_least"] = 0
    return keys


def is_switch(key):
    return key.endswith(".enabled")


@cache
def rollout_keys():
    return [f"{RELEASE_TEAM}.workers_{number:03}" for number in range(RELEASES_MAX)]


@cache
def ramp_keys():
    keys = []
    for name, flag in _flags()[RELEASE_TEAM].items():
        percent = f"rules.{RULE}.percent" if "rules" in flag["enabled_for"] else "percent"
        keys.append(f"{RELEASE_TEAM}.{name}.enabled_for.{percent}")
    return keys


def flag_of(key):
    """Return the name by which programs check the flag or setting that has this key."""
    return key.removesuffix(".enabled").partition(".enabled_for.")[0]


def is_in_rule(key):
    return ".rules." in key


def release_keys():
    return [*rollout_keys(), *ramp_keys()]


@cache
def public_keys():
    keys = [key for key in initial_keys() if is_switch(key)]
    for team in TEAMS:
        keys += [f"{team}.limit_{number:03}" for number in range(PUBLIC_LIMITS_PER_TEAM)]
    return [*keys, *rollout_keys()]


def initial_document():
    keys = initial_keys() | dict.fromkeys(release_keys(), 0)
    for key in public_keys():
        team, name = flag_of(key).split(".")
        keys[f"{team}.browser_flags.{name}"] = True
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
