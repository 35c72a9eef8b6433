"""Convert the flags of one LaunchDarkly environment."""

from collections import Counter
from collections.abc import Iterator
from typing import Any

from onevalue.document.paths import Path
from onevalue.document.values import Value
from onevalue.flags.flagd.rules import PERCENT, shown
from onevalue.flags.imports.conditions import USERS, Share
from onevalue.flags.imports.fields import FormatError, Record, is_set, naming, optional, records, required
from onevalue.flags.imports.first_match import Step, audiences_of
from onevalue.flags.imports.imported_flags import ImportedFlag, InexpressibleError
from onevalue.flags.imports.launchdarkly.clauses import Clauses, percent_of
from onevalue.flags.imports.launchdarkly.steps import SourceStep, seeds_of, steps_of, up_to_last_admission
from onevalue.flags.imports.launchdarkly.variations import Variations
from onevalue.flags.imports.notes import Kind, Note, launch_note, nobody_note
from onevalue.flags.imports.rule_builder import RuleBuilder
from onevalue.flags.imports.unconverted import is_launchdarkly
from onevalue.flags.imports.variant_names import values_problem
from onevalue.flags.shapes import BROWSER_FLAGS, ENABLED_FOR, SPLIT


def convert_launchdarkly(data: Record, group: Path | None) -> list[ImportedFlag]:
    converter = _Converter(data, group or ())
    return [converter.flag(key) for key in sorted(converter.sources)]


class _Converter:
    def __init__(self, data: Record, group: Path) -> None:
        flags: Record = required(data, "flags", dict)
        self.sources: dict[str, Record] = {}
        for key in flags:
            source: Record = required(flags, key, dict)
            if source.get("deleted") is not True:
                self.sources[key] = source
        if self.sources and not is_launchdarkly(data):
            raise FormatError("no flag has the fields variations and fallthrough")
        self._group = group
        self._clauses = Clauses(optional(data, "segments", dict) or {}, set(_kinds_in(data)))
        self._builder = RuleBuilder()
        self._flags: dict[str, ImportedFlag] = {}
        self._seeds: dict[str, set[int]] = {}
        for key, source in self.sources.items():
            with naming("flag", key):
                self._seeds[key] = seeds_of(source)
        self._seed_counts = Counter(seed for seeds in self._seeds.values() for seed in seeds)

    def flag(self, key: str) -> ImportedFlag:
        if key not in self._flags:
            with naming("flag", key):
                self._flags[key] = self._convert(key, self.sources[key])
        return self._flags[key]

    def _convert(self, key: str, source: Record) -> ImportedFlag:
        flag = ImportedFlag.for_nobody((*self._group, key), enabled=is_set(source, "on"))
        values = required(source, "variations", list)
        if flag.fields is None:
            return flag
        if _is_boolean(source):
            self._convert_boolean(flag, source)
        elif problem := values_problem(values):
            flag.leave_out(f"no split can have its variations: {problem}")
        else:
            self._convert_variations(flag, source)
        if flag.fields is not None and any(self._seed_counts[seed] > 1 for seed in self._seeds[key]):
            text = "it shares its seed with another flag, but here the two select their users independently"
            flag.notes.append(Note(Kind.PARTIAL, text))
        if flag.fields is not None and _is_client_side(source):
            text = f"LaunchDarkly serves it to browsers or mobile apps. To make it public, list it in {BROWSER_FLAGS}"
            flag.notes.append(Note(Kind.HINT, text))
        return flag

    def _convert_boolean(self, flag: ImportedFlag, source: Record) -> None:
        off_value = _off_value(source)
        if off_value is True and not is_set(source, "on"):
            flag.set("enabled", True)
            flag.set(ENABLED_FOR, {"percent": PERCENT})
            flag.notes.append(Note(Kind.HINT, "it is off with the value true, so it is on for everyone here"))
            return
        values = source["variations"]
        try:
            parents = self._parents(flag, source)
            false_indexes = {index for index, value in enumerate(values) if not value}
            steps = up_to_last_admission(steps_of(source, self._clauses), false_indexes)
            flag.set_audiences(*audiences_of([_boolean_step(step, values) for step in steps], self._builder), parents)
        except InexpressibleError as error:
            flag.notes.append(nobody_note(str(error)))
        if off_value is not False and _may_serve_off_value(source):
            given = "true" if off_value else "the program's default"
            flag.notes.append(Note(Kind.NARROWER, f"it gives false instead of its off value, which is {given}"))
        if off_value is True and not flag.is_exact:
            text = "its off value is true, so false may be its dangerous value, and more users get false here"
            flag.notes.append(Note(Kind.DANGER, text))
        elif off_value is True:
            flag.notes.append(Note(Kind.HINT, "its off value is true, but turning it off gives false here"))

    def _convert_variations(self, flag: ImportedFlag, source: Record) -> None:
        off_index = _off_index(source)
        variations = Variations(source["variations"], off_index or 0)
        flag.set(SPLIT, variations.split_for_nobody())
        try:
            parents = self._parents(flag, source)
            steps = variations.add_split(flag, steps_of(source, self._clauses), self._builder)
            flag.set_audiences(*audiences_of(steps, self._builder), parents)
        except InexpressibleError as error:
            flag.notes.append(nobody_note(str(error)))
        if off_index is not None:
            return
        if _may_serve_off_value(source) or not flag.is_exact:
            flag.leave_out("it has no off variation, which some users would need")
        else:
            flag.notes.append(Note(Kind.HINT, "it has no off variation, so turning it off gives the first here"))

    def _parents(self, flag: ImportedFlag, source: Record) -> list[ImportedFlag]:
        parents = [self._parent(prerequisite) for prerequisite in records(source, "prerequisites")]
        flag.check_parents(parents)
        seeds = [seed for each in (flag, *parents) for seed in self._seeds[each.path[-1]]]
        if len(set(seeds)) < len(seeds):  # two halves may have no user in common there, but a quarter of them here
            raise InexpressibleError("its percentage and those of its prerequisites share a seed")
        return parents

    def _parent(self, prerequisite: Record) -> ImportedFlag:
        key = required(prerequisite, "key", str)
        index = required(prerequisite, "variation", int)
        source = self.sources.get(key)
        requirement = f"it requires {shown(key)}"
        if source is None:
            raise InexpressibleError(f"{requirement}, which does not exist")
        if source.get("prerequisites"):
            raise InexpressibleError(f"{requirement}, which has prerequisites itself")
        parent = self.flag(key)
        if not _is_boolean(source) or [at for at, value in enumerate(source["variations"]) if value] != [index]:
            raise InexpressibleError(f"{requirement} to serve another variation than true")
        if _off_value(source) is True and not is_set(source, "on"):  # a prerequisite that is off always fails
            raise InexpressibleError(f"{requirement}, which is off although it gives true")
        return parent


def _is_boolean(source: Record) -> bool:
    values = source["variations"]
    return bool(values) and all(isinstance(value, bool) for value in values)


def _is_client_side(source: Record) -> bool:
    """That is not carried over: the file does not show secure mode, and our public port lets anyone be any user."""
    availability = source.get("clientSideAvailability")
    if not isinstance(availability, dict):
        return source.get("clientSide") is True
    return availability.get("usingEnvironmentId") is True or availability.get("usingMobileKey") is True


def _off_index(source: Record) -> int | None:
    index = optional(source, "offVariation", int)
    return index if index is not None and 0 <= index < len(source["variations"]) else None


def _off_value(source: Record) -> Value:
    """Return None if programs get their default while the flag is off."""
    index = _off_index(source)
    value: Value = None if index is None else source["variations"][index]
    return value


def _may_serve_off_value(source: Record) -> bool:
    return not is_set(source, "on") or bool(source.get("prerequisites"))


def _boolean_step(step: SourceStep, values: list[bool]) -> Step:
    percent = percent_of(sum(weight for index, weight in step.weights.items() if values[index]))
    starts_with_true = values[next(iter(step.weights))]
    matches_missing = starts_with_true and step.by.name != USERS
    share = Share(percent, step.by.name, matches_missing, launch_note(step.name, percent, step.by.name))
    return Step(step.name, step.condition, share)


def _kinds_in(data: Any) -> Iterator[str]:
    """Yield each kind of context that a flag or a segment names."""
    pending = [data]
    while pending:
        item = pending.pop()
        if isinstance(item, list):
            pending += item
        elif isinstance(item, dict):
            for name, given in item.items():
                if name in {"contextKind", "rolloutContextKind"} and isinstance(given, str):
                    yield given
                elif name not in {"values", "included", "excluded"}:
                    pending.append(given)
