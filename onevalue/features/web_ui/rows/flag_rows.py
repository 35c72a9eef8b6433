"""What a row says about a flag or a segment. The modules in `flags` decide what each one means."""

from collections.abc import Iterator
from typing import Any

from onevalue.common.errors import InputError
from onevalue.document.paths import Path, path_text
from onevalue.document.values import Value, canonical
from onevalue.features.web_ui.edits.rule_forms import forms_of
from onevalue.features.web_ui.edits.split_forms import split_fields
from onevalue.flags.audiences.audience import Audience
from onevalue.flags.audiences.buckets import USER
from onevalue.flags.audiences.flag_audience import FlagAudience
from onevalue.flags.audiences.parents import parent_path
from onevalue.flags.audiences.python_arguments import keyword_for
from onevalue.flags.audiences.splits import Split
from onevalue.flags.controls import (
    conditions_of,
    describe,
    flag_to_turn_off,
    is_boolean,
    is_on,
    labels_of,
    off_with_parent,
    problems_of,
)
from onevalue.flags.export.exported_document import Export
from onevalue.flags.export.exported_flag import ExportedFlag
from onevalue.flags.flagd.limits import unwrapped_rules
from onevalue.flags.lint.entries import mistakes_in_audience
from onevalue.flags.listing import FlagState, state_of
from onevalue.flags.review.findings import first_warnings
from onevalue.flags.schedules.steps import ScheduledStep
from onevalue.flags.segments import audience_of

WHO_LENGTH_MAX = 28  # characters that fit in the list's column
WHO_WITH_RULES_LENGTH_MAX = 120  # "2 rules" says too little, so rules may take several lines
Row = dict[str, object]


def flag_fields(path: Path, flags: Export) -> Row:
    """Return the fields of a flag that is an object. `who` is the short form of `state`, for the list."""
    try:
        flag = flag_to_turn_off(flags, path)
    except InputError as error:
        return invalid_fields([str(error)])
    if flag.fault:  # turning it off repairs it. A program's default may be true, so it keeps its switch
        return {"control": "switch", "on": True, **invalid_fields(problems_of(flags, flag))}
    description, owner = labels_of(flag)
    fields: Row = {
        "control": "switch",
        "on": is_on(flag),
        "status": state_of(flag).value,
        "state": describe_state(flag),
        "labels": {"description": description, "owner": owner},
    }
    if problems := problems_of(flags, flag):
        fields["problems"] = problems
    if flag.audience is None:
        return fields | _flagd_fields(flag)
    fields["who"] = _who(flag.audience, flag.split)
    audience: Row = {
        "percent": f"{flag.audience.included.percent:g}",
        "lists": [*flag.audience.included.written_names().items()],
        "kept_out": [*flag.audience.excluded.written_names().items()],
        **_rule_fields(rules=flag.audience.included, kept_out_rules=flag.audience.excluded),
    }
    if flag.split is not None:
        audience |= split_fields(flag.split)
    if names := flag.audience.parents.names:
        audience["parents"] = [{"name": name, "path": path_text(parent_path(path, name))} for name in names]
    if why_off := off_with_parent(flag):
        fields["why_off"] = why_off
    return fields | {"audience": audience} | context_fields(flag)


def serialize_step(step: ScheduledStep, *, will_be_dropped: bool) -> Row:
    """`time` is the step's key, and `at` the same in seconds. A step that turns the flag off has no `percent`."""
    percent = None if step.turns_off else step.percent
    fields: Row = {"time": step.time, "at": step.at, "percent": percent, "title": step.title}
    return fields | {"will_be_dropped": True} if will_be_dropped else fields


def describe_state(flag: ExportedFlag, *, is_brief: bool = True) -> str:
    """Say who gets a flag, in fuller words than the command's."""
    audience = flag.audience
    is_limited = audience is not None and (audience.has_exclusions or audience.parents.names or flag.split)
    if audience is not None and not (audience.included.conditions or is_limited):
        return "on, but for nobody yet" if flag.enabled else "off for everyone"
    return describe(flag, off="off for everyone. Once turned on:", is_brief=is_brief)


def _who(audience: FlagAudience, split: Split | None) -> str:
    """Name who gets a flag if that is short, as in "the segment staff", and otherwise count them."""
    who = audience.describe(is_brief=True)
    has_rules = audience.included.rules or audience.excluded.rules
    if len(who) > (WHO_WITH_RULES_LENGTH_MAX if has_rules else WHO_LENGTH_MAX):
        who = audience.summary()
    return who if split is None else f"{who}, as {split.describe()}"


def _rule_fields(**audiences: Audience) -> Row:
    return {name: forms_of(audience) for name, audience in audiences.items() if audience.rules}


def context_fields(flag: ExportedFlag) -> Row:
    """Return the attributes that a flag or a setting `reads`, and the `arguments` with which Python passes them."""
    attributes = sorted({condition.attribute for condition in conditions_of(flag)} - {USER})
    if not attributes:
        return {}
    names = dict.fromkeys(attribute.partition(".")[0] for attribute in attributes)
    arguments = {keyword_for(name) or name: _argument(name) for name in names}  # `user` and `user_` share a keyword
    return {"reads": attributes, "arguments": [*arguments.values()]}


def _argument(name: str) -> str:
    keyword = keyword_for(name)
    if keyword == name:
        return f"{name}={name}"
    quoted = canonical(name).decode()
    if keyword is not None:
        return f"{keyword}=attributes[{quoted}]"
    return f"**{{{quoted}: attributes[{quoted}]}}"


def invalid_fields(problems: list[str]) -> Row:
    return {"status": FlagState.INVALID.value, "state": "programs do not get this flag", "problems": problems}


def segment_fields(path: Path, segment: Value, used_by: list[Path]) -> Row:
    """Return the fields of a segment. `scope` is the group whose flags can use it."""
    audience = audience_of(segment, path)
    fields: Row = {
        "control": "segment",
        "state": audience.describe(),
        "scope": path_text(path[:-2]),
        "used_by": [*map(path_text, sorted(used_by))],
        "audience": {
            "percent": f"{audience.percent:g}",
            "lists": [*audience.written_names().items()],
            **_rule_fields(rules=audience),
        },
    }
    if problems := [*audience.problems, *first_warnings(mistakes_in_audience(audience))]:
        fields["problems"] = problems
    return fields


def _flagd_fields(flag: ExportedFlag) -> Row:
    rules, _ = unwrapped_rules(flag.source)
    splits = list(_splits(rules))
    # With several splits, a variant has no single share.
    shares = _shares(splits[0]) if len(splits) == 1 else {}
    default = flag.definition["defaultVariant"]
    variants = [
        {"name": name, "text": canonical(value).decode(), "share": shares.get(name), "is_default": name == default}
        for name, value in flag.source["variants"].items()
    ]
    is_split_only = bool(shares) and list(rules) == ["fractional"]
    fields: Row = {"variants": variants, "is_split_only": is_split_only}
    fields["is_disabled"] = flag.definition["state"] != "ENABLED"
    fields["who_begins_with_name"] = not rules and default is not None and not is_boolean(flag)
    if rules:
        fields["rules"] = canonical(rules).decode()
    if is_split_only:
        fields["who"] = ", ".join(f"{share} {name}" for name, share in shares.items())
    else:
        fields["who"] = _who_without_split(flag, has_rules=bool(rules))
    return fields


def _who_without_split(flag: ExportedFlag, *, has_rules: bool) -> str:
    if has_rules:
        return "by rules"
    default = flag.definition["defaultVariant"]
    if default is None:
        return "no default"
    return "everyone" if is_boolean(flag) else f"{default} for everyone"


def _splits(rule: Any) -> Iterator[Any]:
    """Yield the arguments of each `fractional` in a rule."""
    if isinstance(rule, list):
        for argument in rule:
            yield from _splits(argument)
    elif isinstance(rule, dict):
        if "fractional" in rule:
            yield rule["fractional"]
        yield from _splits(list(rule.values()))


def _shares(arguments: Any) -> dict[str, str]:
    """Return each variant's share of a split, such as "25%". Empty if a rule computes a name or a weight."""
    if not isinstance(arguments, list):
        return {}
    weights: dict[str, int] = {}
    for bucket in arguments:
        match bucket:
            case [str(name)]:
                weights[name] = weights.get(name, 0) + 1
            case [str(name), int(weight)] if weight >= 0:
                weights[name] = weights.get(name, 0) + weight
            case _ if bucket is not arguments[0] or isinstance(bucket, list):  # the first may be what is hashed
                return {}
    total = sum(weights.values())
    if not total:
        return {}
    return {name: f"{100 * weight / total:.3g}%" for name, weight in weights.items()}
