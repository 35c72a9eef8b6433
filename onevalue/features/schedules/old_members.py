"""Refuse a step to 0% while a node runs that would ignore it. Its sale would go on."""

from collections.abc import Sequence

from onevalue.common.membership.members import Member, Status, is_at_least, reported_version
from onevalue.flags.schedules.changes import schedule_changes
from onevalue.flags.schedules.refusals import refusal_text
from onevalue.store.state import State

FIRST_RELEASE = (0, 15)


def ignored_step(members: Sequence[Member], base: State, state: State) -> str | None:
    for flag, change in schedule_changes(base.value, state.value):
        for step in change.added:
            if step.is_end and not step.turns_off and (old := next(filter(_is_older, members), None)):
                return refusal_text(flag, step, f"{old.name} would ignore it. Upgrade that node first, or schedule off")
    return None


def _is_older(member: Member) -> bool:
    version = reported_version(member.tags)
    return member.status is not Status.LEFT and version is not None and not is_at_least(version, FIRST_RELEASE)
