"""Convert one environment of Unleash to YAML for `onevalue apply`. See docs/guides/unleash.md.

This is an example to copy and adapt, and not a promised interface. It needs only PyYAML.

Each strategy becomes one rule. A user needs any strategy, but all of its constraints. So leaving out a whole strategy
can only narrow a flag, whereas leaving out one constraint would widen it.
"""

import argparse
import json
import math
import re
import sys
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml

Object = dict[str, Any]

EVERYONE = 100
RULES_MAX = 50
RESERVED_KEYS = {"segments", "exceptions", "browser_flags", "enabled_for", "variants", "defaultVariant", "flags"}
RESERVED_ATTRIBUTES = {"users", "segments", "rules", "percent", "percent_by", "targetingKey", "currentTime"}
SET_BY_THE_SDK = {"appName", "environment"}
NUMBER = re.compile(r"-?(0|[1-9][0-9]{0,14})(\.[0-9]+)?")
AFFIXES = {"STR_STARTS_WITH": "starts_with", "STR_ENDS_WITH": "ends_with"}
VERSIONS = {"SEMVER_GTE": "version_at_least", "SEMVER_LT": "version_below"}
OPPOSITES = {"IN": "NOT_IN", "NUM_LT": "NUM_GTE", "NUM_GT": "NUM_LTE", "SEMVER_LT": "SEMVER_GTE"}
OPPOSITES |= {second: first for first, second in OPPOSITES.items()}


class InexpressibleError(Exception):
    """OneValue has no equivalent of a part of a strategy."""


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
        self.require(name, condition_of(operator, constraint))
        if operator == "NOT_IN" or (constraint.get("inverted") and operator != "IN"):
            self.notes.append(f"narrower: a check without a usable {name} does not match")
        if operator in AFFIXES and constraint.get("caseInsensitive"):
            self.notes.append(f"narrower: the case of {name} matters")
        if operator.startswith("NUM_"):
            self.notes.append(f'programs must pass {name} as a number: strings such as "1.5" and "-1" do not match')
        if operator in VERSIONS:
            self.compares_versions = True

    def require(self, name: str, condition: list[str] | Object) -> None:
        attribute = attribute_of(name)
        if name in SET_BY_THE_SDK:
            self.notes.append(f"programs must pass {name}, which Unleash's SDK adds by itself")
        earlier = self.entries.get(attribute)
        if earlier is None:
            self.entries[attribute] = condition
        elif isinstance(earlier, dict) and isinstance(condition, dict) and earlier.keys().isdisjoint(condition):
            earlier.update(condition)
        else:
            raise InexpressibleError(f"several constraints on {name}")

    def add_rollout(self, rollout: str | int, stickiness: str) -> None:
        if not re.fullmatch("100|[0-9]{1,2}", str(rollout)):
            raise InexpressibleError(f"the percentage {rollout!r}")
        percent = int(rollout)
        if percent == EVERYONE:
            # Even at 100%, Unleash requires the field that it hashes. Any condition requires its attribute.
            if stickiness not in {"default", "random"} and attribute_of(stickiness) not in self.entries:
                self.require(stickiness, {"not": ["(none)"]})
            return
        self.entries["percent"] = percent
        if percent == 0:
            return
        if stickiness == "random":
            raise InexpressibleError(f"{percent}% of checks at random")
        if stickiness not in {"default", "userId"}:
            self.entries["percent_by"] = attribute_of(stickiness)
        self.notes.append(f"partial: {percent}% selects other users than in Unleash")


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


def condition_of(operator: str, constraint: Object) -> list[str] | Object:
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

    def __init__(self, segments: list[Object]) -> None:
        self.document: Object = {}
        self.notes: list[str] = []
        self._segments = {segment["id"]: segment for segment in segments}

    def add_feature(self, feature: Object) -> None:
        project = feature.get("project") or "default"
        name = f"{project}.{feature['name']}"
        if reserved := RESERVED_KEYS & {project, feature["name"]}:
            self.notes.append(f"{name}: left out, so programs use their default: the name {min(reserved)} is reserved")
            return
        flag: Object = {"enabled": feature["enabled"] is True}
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
                rule = self._rule(strategy)
                add_rule(audience, f"strategy_{number}", rule.entries)
            except InexpressibleError as error:
                self.notes.append(f"{name}: strategy {number}: left out: cannot express {error}")
            else:
                self.notes += [f"{name}: strategy {number}: {note}" for note in rule.notes]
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

    def _rule(self, strategy: Object) -> Rule:
        if strategy.get("disabled"):
            raise InexpressibleError("a disabled strategy")
        rule = Rule()
        for constraint in strategy.get("constraints") or []:
            rule.add_constraint(constraint)
        for segment_id in strategy.get("segments") or []:
            self._add_segment(rule, segment_id)
        add_parameters(rule, strategy["name"], strategy.get("parameters") or {})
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
        if "segments" in rule.entries or not segment["constraints"]:
            for constraint in segment["constraints"]:
                rule.add_constraint(constraint)
            return
        members = Rule()
        for constraint in segment["constraints"]:
            members.add_constraint(constraint)
        name = re.sub(r"\W+", "_", f"{segment.get('name') or 'segment'}_{segment_id}")
        self.document.setdefault("segments", {})[name] = {"rules": {"members": members.entries}}
        rule.entries["segments"] = [name]
        rule.notes += members.notes
        rule.compares_versions |= members.compares_versions


def add_parameters(rule: Rule, strategy_name: str, parameters: Object) -> None:
    match strategy_name:
        case "default":
            pass
        case "flexibleRollout":
            rule.add_rollout(parameters.get("rollout", ""), parameters.get("stickiness") or "default")
        case "gradualRolloutUserId":
            rule.add_rollout(parameters.get("percentage", ""), "userId")
        case "userWithId":
            users = [user.strip() for user in parameters.get("userIds", "").split(",")]
            rule.add_constraint({"contextName": "userId", "operator": "IN", "values": list(filter(None, users))})
        case _:
            raise InexpressibleError(f"the strategy {strategy_name!r}")


def add_rule(audience: Object, name: str, entries: Object) -> None:
    if entries.keys() <= {"percent"}:  # a rule needs a condition
        audience["percent"] = max(audience.get("percent", 0), entries.get("percent", EVERYONE))
    elif len(audience.setdefault("rules", {})) < RULES_MAX:
        audience["rules"][name] = entries
    else:
        raise InexpressibleError(f"more than {RULES_MAX} strategies")


def features_of(export: Object) -> list[Object]:
    """Return the features as /api/client/features has them. The Export button spreads them over several tables."""
    if "featureStrategies" not in export:
        return list(export["features"])
    features = {feature["name"]: {**feature, "enabled": False, "strategies": []} for feature in export["features"]}
    states = export["featureEnvironments"]
    if len({state.get("environment") for state in states}) > 1:
        raise ValueError("it has several environments. Export one at a time")
    for state in states:
        features[state["featureName"]].update(enabled=state["enabled"], variants=state.get("variants"))
    for strategy in export["featureStrategies"]:
        features[strategy["featureName"]]["strategies"].append(strategy)
    for child in export.get("dependencies") or []:
        features[child["feature"]]["dependencies"] = child["dependencies"]
    for feature in features.values():
        # Only in what SDKs get is the lack of strategies known to mean everyone.
        feature["strategies"] = feature["strategies"] or [{"name": "(not in the export)"}]
    return [feature for feature in features.values() if not feature.get("archived")]


class Dumper(yaml.SafeDumper):
    """Quotes every string that may be a number. PyYAML leaves the user 1e3 bare, which YAML 1.2 reads as 1000."""

    def represent_text(self, text: str) -> yaml.ScalarNode:
        return self.represent_scalar("tag:yaml.org,2002:str", text, style=None if text[:1].isalpha() else '"')


Dumper.add_representer(str, Dumper.represent_text)


def main() -> None:
    parser = argparse.ArgumentParser(
        description="Print Unleash's flags as YAML, and the differences on standard error."
    )
    parser.add_argument("file", type=Path, help="the response of /api/client/features, or an export of one environment")
    path = parser.parse_args().file
    try:
        export = json.loads(path.read_bytes())
        converter = Converter(export.get("segments") or [])
        for feature in features_of(export):
            converter.add_feature(feature)
    except KeyError as error:
        sys.exit(f"cannot convert {path}: {error} is missing. Pass the response of /api/client/features")
    except (AttributeError, TypeError) as error:
        sys.exit(f"cannot convert {path}: it is not in Unleash's format ({error})")
    except (OSError, ValueError) as error:
        sys.exit(f"cannot convert {path}: {error}")
    yaml.dump(converter.document, sys.stdout.buffer, Dumper, encoding="utf-8", allow_unicode=True, sort_keys=False)
    sys.stderr.writelines(f"{note}\n" for note in converter.notes)


if __name__ == "__main__":
    main()
