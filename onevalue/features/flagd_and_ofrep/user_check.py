"""Evaluate one flag for a user whom someone has typed, into `onevalue flag --user` or into the web UI."""

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from onevalue.document.paths import find, with_key
from onevalue.document.values import VALUE_DEPTH_MAX, Value, is_same
from onevalue.flags import controls
from onevalue.flags.audiences.numbers import exact_number
from onevalue.flags.audiences.splits import variant_in
from onevalue.flags.export.exported_flag import ExportedFlag
from onevalue.flags.flagd.rules import shown
from onevalue.flags.shapes import AUDIENCE, PLAIN

RETYPED_ATTRIBUTES_MAX = 20  # each costs another evaluation


class UserCheck(NamedTuple):
    """What one user gets.

    Attributes:
        value: None if programs use their default.
        label: what OpenFeature calls the user's variant, such as "pinned green".
        variant_value: what `NAME.variant` gives, if the split has `values`.
        when_on: for a flag that is off, whether its audience has the user, and why.
    """

    value: Value
    reason: str
    notes: list[str]
    when_on: tuple[bool, str] | None
    label: str | None = None
    variant_value: Value = None

    @property
    def variant(self) -> str | None:
        """None if the flag has no split."""
        return None if self.label is None else variant_in(self.label)


def check_user(
    flag: ExportedFlag, user: str | None, entries: Sequence[controls.Entry], *, limits_time: bool
) -> UserCheck:
    """A node limits the time of rules in flagd's format. That needs a signal which Windows lacks."""
    attributes = controls.attributes(entries, flag)
    notes = [*controls.portability_notes(flag, user)]
    if flag.kind is AUDIENCE or flag.exceptions:
        value, reason = controls.explain(flag, user, attributes)
        notes += _type_notes(flag, user, entries, attributes, value)
    elif flag.kind is PLAIN and flag.source is not None:
        value, reason = flag.source, "it is the same for everyone"
    else:
        value, reason = _by_rules(flag, user, attributes, limits_time=limits_time)
    when_on = None
    if flag.audience is not None and not flag.enabled:
        when_on = flag.audience.matches(user, attributes), flag.audience.reason(user, attributes)
    check = UserCheck(value, reason, notes, when_on)
    if flag.variant_flag is None or flag.split is None:
        return check
    label = flag.variant_flag.variant_of(user, attributes)
    variant_value = flag.variant_flag.value_of(label) if flag.split.has_values else None
    return check._replace(label=label, variant_value=variant_value)


def _type_notes(
    flag: ExportedFlag, user: str | None, entries: Sequence[controls.Entry], attributes: dict[str, Value], value: Value
) -> Iterator[str]:
    """Say if the result depends on whether a program passes 17.5 or "17.5"."""
    for name, text in entries[:RETYPED_ATTRIBUTES_MAX]:
        number = exact_number(text)
        if number is None:
            continue
        path = tuple(name.split(".", VALUE_DEPTH_MAX))
        other: Value = text
        phrase = f'the string "{text}"'
        if isinstance(find(attributes, path), str):
            other = number
            phrase = f"the number {text}"
        retyped: Any = with_key(attributes, path, other)
        result, _ = controls.explain(flag, user, retyped)
        if not is_same(result, value):
            yield f"a program that passes {shown(name)} as {phrase} gets {shown(result)} instead"


def _by_rules(
    flag: ExportedFlag, user: str | None, attributes: dict[str, Any], *, limits_time: bool
) -> tuple[Value, str]:
    """Evaluate as OFREP does."""
    from openfeature.evaluation_context import EvaluationContext  # noqa: PLC0415  # slow to import, and seldom needed

    from onevalue.features.flagd_and_ofrep.evaluation import Flag, evaluate_all, explain_response  # noqa: PLC0415  # as above

    context = EvaluationContext(user or None, attributes)
    if not limits_time:
        return explain_response(flag, Flag(flag, {}).evaluate(context))
    [response] = evaluate_all([Flag(flag, {})], context)
    return explain_response(flag, response)
