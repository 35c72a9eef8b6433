"""Convert the flags of one Unleash environment. A user needs any strategy, as with our rules."""

from ipaddress import IPv4Address

from onevalue.document.paths import Path
from onevalue.flags.flagd.rules import shown
from onevalue.flags.imports.audience_builder import AudienceBuilder
from onevalue.flags.imports.conditions import EVERYONE, Condition, InSegments, Segment, all_of, any_of, inexpressible
from onevalue.flags.imports.fields import Record, is_set, items, naming, optional, records, required, text
from onevalue.flags.imports.imported_flags import RESERVED_KEYS, ImportedFlag, InexpressibleError
from onevalue.flags.imports.notes import Kind, Note, nobody_note
from onevalue.flags.imports.rule_builder import Place, RuleBuilder, as_key
from onevalue.flags.imports.unleash.constraints import check_quotable, condition_of, supply_notes, with_values
from onevalue.flags.imports.unleash.export_formats import features_of
from onevalue.flags.imports.unleash.rollouts import Rollouts, parameters_of, rollout_of
from onevalue.flags.imports.unleash.variants import add_split


def convert_unleash(data: Record, group: Path | None) -> list[ImportedFlag]:
    """Without a group, each project becomes one."""
    converter = _Converter(data, group)
    return [converter.flag(name) for name in sorted(converter.features)]


class _Converter:
    def __init__(self, data: Record, group: Path | None) -> None:
        features = features_of(data)
        self.features = {feature["name"]: feature for feature in features}
        self._group = group
        self._rollouts = Rollouts(features)
        self._segment_records = {required(segment, "id", int): segment for segment in records(data, "segments")}
        self._segments: dict[int, Condition] = {}
        self._builder = RuleBuilder()
        self._flags: dict[str, ImportedFlag] = {}

    def flag(self, name: str) -> ImportedFlag:
        if name not in self._flags:
            with naming("flag", name):
                self._flags[name] = self._convert(name, self.features[name])
        return self._flags[name]

    def _convert(self, name: str, feature: Record) -> ImportedFlag:
        project = text(feature, "project") or "default"
        path = (project, name) if self._group is None else (*self._group, name)
        flag = ImportedFlag.for_nobody(
            path, enabled=is_set(feature, "enabled"), description=text(feature, "description")
        )
        if self._group is None and project in RESERVED_KEYS:
            flag.leave_out(f"the name {project} is reserved. Choose a group with --at")
        if flag.fields is None:
            return flag
        if feature.get("enabled") is None:
            flag.notes.append(Note(Kind.HINT, "it is off, as in Unleash's SDKs, because it lacks the field enabled"))
        try:
            self._add_strategies(flag, feature)
        except InexpressibleError as error:
            flag.notes.append(nobody_note(str(error)))
        return flag

    def _add_strategies(self, flag: ImportedFlag, feature: Record) -> None:
        parents = [self._parent(dependency) for dependency in records(feature, "dependencies")]
        flag.check_parents(parents)
        included = AudienceBuilder(Place.ENABLED_FOR)
        strategies = []
        for number, strategy in enumerate(records(feature, "strategies") or [{"name": "default"}], 1):
            if is_set(strategy, "disabled"):  # only exports have these
                continue
            condition = self._condition(strategy, feature["name"], f"strategy {number}")
            included.add(f"strategy {number}", self._builder.build(condition, Place.ENABLED_FOR))
            strategies.append((strategy, condition))
        flag.set_audiences(included, None, parents)
        for strategy, _ in strategies:
            flag.notes += supply_notes(self._fields(strategy, feature["name"]))
        add_split(flag, feature, strategies, self._builder)

    def _parent(self, dependency: Record) -> ImportedFlag:
        name = required(dependency, "feature", str)
        requirement = f"it requires {shown(name)}"
        if name not in self.features:
            raise InexpressibleError(f"{requirement}, which is not in the file")
        if self.features[name].get("dependencies"):
            raise InexpressibleError(f"{requirement}, which has dependencies itself")
        if optional(dependency, "enabled", bool) is False:
            raise InexpressibleError(f"{requirement} to be off")
        if items(dependency, "variants", str):
            raise InexpressibleError(f"{requirement} to give certain variants")
        return self.flag(name)

    def _condition(self, strategy: Record, flag_name: str, strategy_name: str) -> Condition:
        """The percentage comes first. It may be a segment, and only a rule's first segment is never copied."""
        if rollout := rollout_of(strategy, flag_name):
            selected = self._rollouts.condition_of(rollout, flag_name, strategy_name)
        else:
            selected = _of_parameters(strategy["name"], parameters_of(strategy))
        segments = map(self._segment, items(strategy, "segments", int))
        return all_of(selected, *segments, *map(condition_of, records(strategy, "constraints")))

    def _segment(self, segment_id: int) -> Condition:
        record = self._segment_records.get(segment_id)
        if record is None:
            raise InexpressibleError(f"the segment {segment_id} is not in the file")
        if "constraints" not in record:
            return inexpressible(f"the segment {segment_id}, which the file only names. Use /api/client/features")
        if segment_id not in self._segments:
            with naming("segment", segment_id):
                members = all_of(*map(condition_of, records(record, "constraints")))
                segment = Segment(as_key(f"{text(record, 'name') or 'segment'}_{segment_id}"), members)
            self._segments[segment_id] = EVERYONE if members == EVERYONE else InSegments((segment,))
        return self._segments[segment_id]

    def _fields(self, strategy: Record, flag_name: str) -> list[str]:
        """Return the fields of the context that a strategy reads."""
        owners = [strategy, *(self._segment_records[each] for each in items(strategy, "segments", int))]
        fields = [constraint["contextName"] for owner in owners for constraint in records(owner, "constraints")]
        if rollout := rollout_of(strategy, flag_name):
            fields.append(rollout.stickiness)
        elif strategy["name"] == "remoteAddress":
            fields.append("remoteAddress")
        return fields


def _of_parameters(strategy_name: str, parameters: Record) -> Condition:
    match strategy_name:
        case "default":
            return EVERYONE
        case "userWithId":
            users = _comma_separated(text(parameters, "userIds"))
            check_quotable(*(user.replace('"', "") for user in users))
            return with_values("userId", users)
        case "remoteAddress":
            addresses = _comma_separated(text(parameters, "IPs"))
            check_quotable(*addresses)
            networks = [inexpressible(f"the address {shown(each)}") for each in addresses if not _is_ipv4(each)]
            return any_of(with_values("remoteAddress", [*filter(_is_ipv4, addresses)]), *networks)
    given = f" with {shown(parameters)}" if parameters else ""
    return inexpressible(f"the strategy {shown(strategy_name)}{given}")


def _comma_separated(given: str) -> list[str]:
    return [item.strip() for item in given.split(",") if item.strip()]


def _is_ipv4(address: str) -> bool:
    """Unlike a network or IPv6, such an address has one spelling, so it can be compared as a string."""
    try:
        IPv4Address(address)
    except ValueError:
        return False
    return True
