"""Convert one environment of Unleash to YAML for `onevalue apply`. See README.md.

This is an example to copy and adapt, and not a promised interface. It needs only ruamel.yaml, which
OneValue installs.

Each strategy becomes one rule. A user needs any strategy, but all of its constraints. So leaving out a whole strategy
can only narrow a flag, whereas leaving out one constraint would widen it.
"""

import argparse
import json
import math
import re
import sys
import zlib
from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass, field
from ipaddress import IPv4Address
from pathlib import Path
from typing import NamedTuple

from export_formats import FormatError, Object, features_of, naming
from ruamel.yaml import YAML, RoundTripRepresenter, ScalarNode

Condition = list[str] | Object

EVERYONE = 100
RULES_MAX = 50
RESERVED_KEYS = {"segments", "exceptions", "browser_flags", "enabled_for", "variants", "defaultVariant", "flags"}
RESERVED_ATTRIBUTES = {"users", "segments", "rules", "percent", "percent_by", "targetingKey", "currentTime"}
SUPPLIED_BY_UNLEASH = {"appName", "environment", "sessionId", "remoteAddress"}
STICKINESS_OF_OLDER_ROLLOUTS = {
    "gradualRolloutUserId": "userId",
    "gradualRolloutSessionId": "sessionId",
    "gradualRolloutRandom": "random",
}
REMEDY = "Pass the JSON response of /api/client/features, which has the environment of your token"
NUMBER = re.compile(r"-?(0|[1-9][0-9]{0,14})(\.[0-9]+)?")
BARE_STRING = re.compile(r"(?!(y|n|yes|no|on|off)$)[a-z][a-z0-9_ ]*", re.IGNORECASE)
AFFIXES = {"STR_STARTS_WITH": "starts_with", "STR_ENDS_WITH": "ends_with"}
VERSIONS = {"SEMVER_GTE": "version_at_least", "SEMVER_LT": "version_below"}
OPPOSITES = {"IN": "NOT_IN", "NUM_LT": "NUM_GTE", "NUM_GT": "NUM_LTE", "SEMVER_LT": "SEMVER_GTE"}
OPPOSITES |= {second: first for first, second in OPPOSITES.items()}


class InexpressibleError(Exception):
    """OneValue has no equivalent of a part of a strategy."""


class Group(NamedTuple):
    """What Unleash hashes. Rollouts of one group select the same users, also in different flags."""

    name: str
    context_field: str


@dataclass(frozen=True)
class Rollout:
    percent: int
    stickiness: str
    group: Group

    @property
    def is_partial(self) -> bool:
        return 0 < self.percent < EVERYONE


@dataclass
class Rule:
    """The entries of a rule, and how it differs from its strategy."""

    entries: Object = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)
    compares_versions: bool = False

    def add_constraint(self, constraint: Object) -> None:
        name = constraint["contextName"]
        operator = constraint["operator"]
        if constraint.get("inverted"):
            operator = OPPOSITES.get(operator, f"inverted {operator}")
        if operator == "NOT_IN" and not constraint.get("values"):  # it excludes nobody
            return
        self.require(name, condition_of(operator, constraint))
        if operator == "NOT_IN" or (constraint.get("inverted") and operator != "IN"):
            self.notes.append(f"narrower: a check without a usable {name} does not match")
        if operator in AFFIXES and constraint.get("caseInsensitive"):
            self.notes.append(f"narrower: the case of {name} matters")
        if operator.startswith("NUM_"):
            self.notes.append(f'programs must pass {name} as a number: strings such as "1.5" and "-1" do not match')
        if operator in VERSIONS:
            self.compares_versions = True

    def require(self, name: str, condition: Condition) -> None:
        attribute = attribute_of(name)
        self._note_if_supplied(name)
        if attribute in self.entries:
            condition = intersection(self.entries[attribute], condition)
        if not condition:
            raise InexpressibleError(f"several constraints on {name}")
        self.entries[attribute] = condition

    def add_rollout(self, rollout: Rollout, segments: Object) -> None:
        """Add a percentage, or else the segments that select its users."""
        stickiness = rollout.stickiness
        if rollout.percent == 0:
            self.entries["percent"] = 0
        elif rollout.is_partial:
            self.entries |= {"segments": list(segments)} if segments else share_of(rollout.percent, rollout.group)
            self.notes.append(f"partial: {rollout.percent}% selects other users than in Unleash")
            self._note_if_supplied(stickiness)
            if stickiness == "default":
                self.notes.append("narrower: a check without a user does not match")
        # Even at 100%, Unleash requires the field that it hashes. Any condition requires its attribute.
        elif stickiness not in {"default", "random"} and attribute_of(stickiness) not in self.entries:
            self.require(stickiness, {"not": ["(none)"]})

    def _note_if_supplied(self, name: str) -> None:
        if name in SUPPLIED_BY_UNLEASH:
            self.notes.append(f"programs must pass {name}, which Unleash's SDKs or proxy may add by themselves")


def intersection(first: Condition, second: Condition) -> Condition:
    """Return a condition that requires both. It is empty if OneValue has no such condition, or nobody can meet it."""
    match first, second:
        case list(), list():
            return [value for value in first if value in second]
        case (list(values), {"not": excluded, **rest}) | ({"not": excluded, **rest}, list(values)) if not rest:
            return [value for value in values if value not in excluded]
    if isinstance(first, dict) and isinstance(second, dict):
        repeated = first.keys() & second.keys()
        if not repeated:
            return first | second
        if repeated == {"not"}:
            return first | second | {"not": sorted({*first["not"], *second["not"]})}
    return []


def rollout_of(strategy: Object, flag_name: str) -> Rollout | None:
    parameters = strategy.get("parameters") or {}
    if strategy["name"] == "flexibleRollout":
        percent = parameters.get("rollout", "")
        stickiness = parameters.get("stickiness") or "default"
    elif strategy["name"] in STICKINESS_OF_OLDER_ROLLOUTS:
        percent = parameters.get("percentage", "")
        stickiness = STICKINESS_OF_OLDER_ROLLOUTS[strategy["name"]]
    else:
        return None
    if not re.fullmatch("100|[0-9]{1,2}", str(percent)):
        raise InexpressibleError(f"the percentage {percent!r}")
    context_field = "userId" if stickiness == "default" else stickiness
    return Rollout(int(percent), stickiness, Group(parameters.get("groupId", flag_name), context_field))


def share_of(percent: float, group: Group) -> Object:
    if group.context_field == "random":
        raise InexpressibleError("a percentage of checks at random")
    if group.context_field == "userId":
        return {"percent": percent}
    return {"percent": percent, "percent_by": attribute_of(group.context_field)}


class Groups:
    """OneValue hashes the name of the flag or segment that has a percentage, so a shared group becomes segments."""

    def __init__(self, features: list[Object]) -> None:
        self._flags: dict[Group, set[str]] = defaultdict(set)
        self._groups: dict[str, set[Group]] = defaultdict(set)
        self._percents: dict[Group, set[int]] = defaultdict(set)
        for feature in features:
            with naming(feature):
                for strategy in feature["strategies"] or []:
                    with suppress(InexpressibleError):  # it gets its note when it is converted
                        self._add(strategy, feature["name"])

    def _add(self, strategy: Object, flag_name: str) -> None:
        if rollout := rollout_of(strategy, flag_name):
            self._flags[rollout.group].add(flag_name)
            if rollout.is_partial:
                self._groups[flag_name].add(rollout.group)
                self._percents[rollout.group].add(rollout.percent)

    def segments_for(self, rollout: Rollout, flag_name: str) -> Object:
        """Return the segments that together select a rollout's users; none if the flag's own percentage will do.

        A larger share contains the smaller. For 20% and 60%, a second segment adds half of the remaining 80%.
        """
        group = rollout.group
        is_one_to_one = len(self._flags[group]) == len(self._groups[flag_name]) == 1
        if is_one_to_one or not rollout.is_partial:
            return {}
        checksum = zlib.crc32(json.dumps(group).encode())  # keeps `a-b` and `a.b` apart
        segments = {}
        covered = 0
        for number, percent in enumerate(sorted(self._percents[group]), 1):
            if percent > rollout.percent:
                break
            share = share_of(round(EVERYONE * (percent - covered) / (EVERYONE - covered), 2), group)
            segment: Object = {}
            add_rule(segment, "members", share)
            segments[as_key(f"group_{group.name}_{checksum:08x}_{number}")] = segment
            covered = percent
        return segments


def as_key(name: str) -> str:
    return re.sub(r"\W+", "_", name)


def attribute_of(name: str) -> str:
    if name == "userId":
        return "users"
    if name in RESERVED_ATTRIBUTES or not re.fullmatch("[A-Za-z_][A-Za-z0-9_-]*", name):
        raise InexpressibleError(f"the context field {name!r}")
    return name


def is_well_formed(constraint: Object) -> bool:
    values = constraint.get("values") or []
    value = str(constraint.get("value") or "")
    if any(text.endswith("\\") for text in values):  # the SDK does not escape it
        return False
    match constraint["operator"].split("_"):
        case ["IN"] | ["NOT", "IN"] | ["SEMVER", _]:
            return True
        case ["STR", *_]:
            return bool(values)
        case ["NUM", _]:
            return bool(NUMBER.fullmatch(value))
        case ["DATE", _]:
            return bool(re.match("[0-9]{4}-[0-9]{2}-[0-9]{2}T", value))
    return False


def condition_of(operator: str, constraint: Object) -> Condition:
    values = list(constraint.get("values") or [])
    value = str(constraint.get("value") or "")
    if values and all(values):
        if operator == "IN":
            return values
        if operator == "NOT_IN":
            return {"not": values}
        if operator in AFFIXES:
            return {AFFIXES[operator]: values}
    if operator in VERSIONS and re.fullmatch(r"[0-9]+\.[0-9]+\.[0-9]+", value):
        return {VERSIONS[operator]: value}
    if NUMBER.fullmatch(value):
        number = json.loads(value)
        above = math.nextafter(number, math.inf)  # "at most 5" is not "below 6", which would admit 5.5
        ranges = {
            "NUM_GTE": {"at_least": number},
            "NUM_GT": {"at_least": above},
            "NUM_LT": {"below": number},
            "NUM_LTE": {"below": above},
            "NUM_EQ": {"at_least": number, "below": above},
        }
        if operator in ranges:
            return ranges[operator]
    raise InexpressibleError(f"{constraint['contextName']} {operator} {value or values}")


class Converter:
    """Collects the document, and a note for each difference from Unleash."""

    def __init__(self, segments: list[Object], groups: Groups) -> None:
        self._groups = groups
        self.document: Object = {}
        self.notes: list[str] = []
        self._segments = {segment["id"]: segment for segment in segments}

    def add_feature(self, feature: Object) -> None:
        project = feature.get("project") or "default"
        name = f"{project}.{feature['name']}"
        if reserved := RESERVED_KEYS & {project, feature["name"]}:
            self.notes.append(f"{name}: left out, so programs use their default: the name {min(reserved)} is reserved")
            return
        if "enabled" not in feature:
            self.notes.append(f"{name}: off: it lacks the field enabled, which Unleash's SDKs also read as false")
        enabled = feature.get("enabled", False)
        if not isinstance(enabled, bool):
            raise TypeError("'enabled' must be true or false")
        flag: Object = {"enabled": enabled}
        if feature.get("description"):
            flag["description"] = feature["description"]
        # A flag for nobody is still written, because a program's default for a missing flag may be true.
        flag["enabled_for"] = self._audience(name, feature) or {"percent": 0}
        self.document.setdefault(project, {})[feature["name"]] = flag

    def _audience(self, name: str, feature: Object) -> Object:
        if obstacle := self._obstacle(feature):
            self.notes.append(f"{name}: on for nobody: {obstacle}")
            return {}
        strategies = feature["strategies"] or [{"name": "default"}]
        if any(owner.get("variants") for owner in [feature, *strategies]):
            self.notes.append(f"{name}: its variants are left out. Add a split")
        audience: Object = {}
        for number, strategy in enumerate(strategies, 1):
            try:
                rule = self._rule(strategy, feature["name"])
                add_rule(audience, f"strategy_{number}", rule.entries)
            except InexpressibleError as error:
                self.notes.append(f"{name}: strategy {number}: left out: cannot express {error}")
            else:
                self.notes += [f"{name}: strategy {number}: {note}" for note in dict.fromkeys(rule.notes)]
        if not audience:
            self.notes.append(f"{name}: on for nobody: no strategy remains")
        if audience.get("percent") == EVERYONE:
            return {"percent": EVERYONE}
        return audience

    def _obstacle(self, feature: Object) -> str:
        """Return why Unleash may turn the whole flag off, whichever strategy matches; "" if it does not."""
        if feature.get("dependencies"):
            return "cannot express its dependency on another flag"
        for strategy in feature["strategies"] or []:
            constraints = list(strategy.get("constraints") or [])
            for segment_id in strategy.get("segments") or []:
                if segment_id not in self._segments:
                    return f"segment {segment_id} is missing"
                constraints += self._segments[segment_id].get("constraints", [])
            for constraint in constraints:
                if not is_well_formed(constraint):
                    return f"cannot read the constraint {constraint['contextName']} {constraint['operator']}"
        return ""

    def _rule(self, strategy: Object, flag_name: str) -> Rule:
        if strategy.get("disabled"):
            raise InexpressibleError("a disabled strategy")
        rule = Rule()
        for constraint in strategy.get("constraints") or []:
            rule.add_constraint(constraint)
        if rollout := rollout_of(strategy, flag_name):
            segments = self._groups.segments_for(rollout, flag_name)
            rule.add_rollout(rollout, segments)
            if segments:
                self.document.setdefault("segments", {}).update(segments)
        else:
            add_parameters(rule, strategy["name"], strategy.get("parameters") or {})
        for segment_id in strategy.get("segments") or []:
            self._add_segment(rule, segment_id)
        if rule.compares_versions and (percent := rule.entries.get("percent", EVERYONE)):
            rule.entries["percent"] = 0
            rule.notes.append(
                f"held at 0%: versions such as 2.10 and v2.10.0 would match too. If they may, set it to {percent}%"
            )
        return rule

    def _add_segment(self, rule: Rule, segment_id: int) -> None:
        segment = self._segments[segment_id]
        if "constraints" not in segment:
            raise InexpressibleError(f"segment {segment_id}, which the file only names. Use /api/client/features")
        # Unleash requires all segments of a strategy, and OneValue any. So only the first stays a segment.
        if "segments" in rule.entries:
            for constraint in segment["constraints"]:
                rule.add_constraint(constraint)
            return
        members = Rule()
        for constraint in segment["constraints"]:
            members.add_constraint(constraint)
        if not members.entries:  # everyone is a member
            return
        name = as_key(f"{segment.get('name') or 'segment'}_{segment_id}")
        self.document.setdefault("segments", {})[name] = {"rules": {"members": members.entries}}
        rule.entries["segments"] = [name]
        rule.notes += members.notes
        rule.compares_versions |= members.compares_versions


def add_parameters(rule: Rule, strategy_name: str, parameters: Object) -> None:
    match strategy_name:
        case "default":
            pass
        case "userWithId":
            users = comma_separated(parameters.get("userIds", ""))
            rule.add_constraint({"contextName": "userId", "operator": "IN", "values": users})
        case "remoteAddress":
            addresses = comma_separated(parameters.get("IPs", ""))
            for address in addresses:
                try:
                    IPv4Address(address)  # unlike a network or IPv6, it can be compared as a string
                except ValueError:
                    raise InexpressibleError(f"the address {address}") from None
            rule.add_constraint({"contextName": "remoteAddress", "operator": "IN", "values": addresses})
        case _:
            raise InexpressibleError(f"the strategy {strategy_name!r}")


def comma_separated(text: str) -> list[str]:
    return [item.strip() for item in text.split(",") if item.strip()]


def add_rule(audience: Object, name: str, entries: Object) -> None:
    if entries.keys() <= {"percent"}:  # a rule needs a condition
        audience["percent"] = max(audience.get("percent", 0), entries.get("percent", EVERYONE))
    elif len(audience.setdefault("rules", {})) < RULES_MAX:
        audience["rules"][name] = entries
    else:
        raise InexpressibleError(f"more than {RULES_MAX} strategies")


class Representer(RoundTripRepresenter):
    """Quotes each string that some version of YAML reads as another type, like the country NO or the user 1e3."""

    def represent_text(self, text: str) -> ScalarNode:
        return self.represent_scalar("tag:yaml.org,2002:str", text, style=None if BARE_STRING.fullmatch(text) else '"')


Representer.add_representer(str, Representer.represent_text)


def main() -> None:
    parser = argparse.ArgumentParser(
        description="Print Unleash's flags as YAML, and the differences on standard error."
    )
    parser.add_argument("file", type=Path, help="the response of /api/client/features, or an export of one environment")
    path = parser.parse_args().file
    try:
        export = json.loads(path.read_bytes())
        features = features_of(export)
        converter = Converter(export.get("segments") or [], Groups(features))
        for feature in features:
            with naming(feature):
                converter.add_feature(feature)
    except FormatError as error:
        sys.exit(f"cannot convert {path}: {error}. {REMEDY}")
    except KeyError as error:
        sys.exit(f"cannot convert {path}: {error} is missing. {REMEDY}")
    except (AttributeError, TypeError) as error:
        sys.exit(f"cannot convert {path}: it is not in Unleash's format ({error}). {REMEDY}")
    except ValueError as error:
        sys.exit(f"cannot convert {path}: it is not valid JSON ({error}). {REMEDY}")
    except OSError as error:
        sys.exit(f"cannot read {path}: {error.strerror}")
    yaml = YAML()
    yaml.Representer = Representer
    yaml.width = sys.maxsize  # a changed description is then one changed line
    yaml.dump(converter.document, sys.stdout.buffer)
    sys.stderr.writelines(f"{note}\n" for note in converter.notes)


if __name__ == "__main__":
    main()
