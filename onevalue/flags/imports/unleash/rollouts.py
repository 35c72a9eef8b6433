"""Translate the percentages of Unleash's strategies.

Rollouts with the same group select the same users, also in different flags. We hash the name of the flag or segment
that has a percentage, so a shared group becomes segments.
"""

import math
import re
from collections import defaultdict
from typing import NamedTuple

from onevalue.flags.flagd.rules import PERCENT, shown
from onevalue.flags.imports.conditions import (
    EVERYONE,
    NOBODY,
    Condition,
    InSegments,
    Segment,
    Share,
    inexpressible,
    is_present,
)
from onevalue.flags.imports.fields import Record, naming, optional, records, required, text
from onevalue.flags.imports.notes import launch_note
from onevalue.flags.imports.rule_builder import as_key, checksum_of
from onevalue.flags.imports.unleash.constraints import attribute_of, check_quotable

_STICKINESS_OF_OLDER_ROLLOUTS = {
    "gradualRolloutUserId": "userId",
    "gradualRolloutSessionId": "sessionId",
    "gradualRolloutRandom": "random",
}


class Group(NamedTuple):
    """What Unleash hashes."""

    name: str
    context_field: str


class Rollout(NamedTuple):
    percent: int
    stickiness: str
    group: Group

    @property
    def is_partial(self) -> bool:
        return 0 < self.percent < PERCENT


def parameters_of(strategy: Record) -> Record:
    return optional(strategy, "parameters", dict) or {}


def field_of(stickiness: str) -> str:
    return "userId" if stickiness in {"", "default"} else stickiness


def rollout_of(strategy: Record, flag_name: str) -> Rollout | None:
    """Return None for other strategies, and for an invalid percentage. An older rollout needs a group."""
    name = required(strategy, "name", str)
    parameters = parameters_of(strategy)
    if name == "flexibleRollout":
        given = parameters.get("rollout")
        stickiness = text(parameters, "stickiness") or "default"
    elif name in _STICKINESS_OF_OLDER_ROLLOUTS:
        stickiness = _STICKINESS_OF_OLDER_ROLLOUTS[name]
        given = parameters.get("percentage") if "groupId" in parameters or stickiness == "random" else 0
    else:
        return None
    if not re.fullmatch("100|[0-9]{1,2}", str(given)):
        return None
    group = optional(parameters, "groupId", str)
    return Rollout(int(str(given)), stickiness, Group(flag_name if group is None else group, field_of(stickiness)))


class Rollouts:
    """The rollouts of all flags."""

    def __init__(self, features: list[Record]) -> None:
        self._flags: dict[Group, set[str]] = defaultdict(set)
        self._groups: dict[str, set[Group]] = defaultdict(set)
        self._percents: dict[Group, set[int]] = defaultdict(set)
        self._segments: dict[Group, dict[int, Segment]] = {}
        for feature in features:
            with naming("flag", feature["name"]):
                for strategy in records(feature, "strategies"):
                    self._add(strategy, feature["name"])

    def _add(self, strategy: Record, flag_name: str) -> None:
        if rollout := rollout_of(strategy, flag_name):
            self._flags[rollout.group].add(flag_name)
            if rollout.is_partial:
                self._groups[flag_name].add(rollout.group)
                self._percents[rollout.group].add(rollout.percent)

    def condition_of(self, rollout: Rollout, flag_name: str, strategy_name: str) -> Condition:
        group = rollout.group
        check_quotable(group.name, rollout.stickiness)
        if not rollout.percent:
            return NOBODY
        if not rollout.is_partial and rollout.stickiness in {"default", "random"}:
            return EVERYONE
        if rollout.stickiness == "random":
            return inexpressible(f"{rollout.percent}% of checks at random")
        attribute = attribute_of(group.context_field)
        if attribute is None:
            return inexpressible(f"a percentage by {shown(group.context_field)}")
        if not rollout.is_partial:  # even at 100%, Unleash requires the field that it hashes
            return is_present(attribute)
        return self._share(rollout, attribute.name, flag_name, strategy_name)

    def _share(self, rollout: Rollout, by: str, flag_name: str, strategy_name: str) -> Condition:
        group = rollout.group
        note = launch_note(strategy_name, rollout.percent, by)
        if len(self._flags[group]) == len(self._groups[flag_name]) == 1:
            return Share(rollout.percent, by, note=note)
        segments = self._segments_of(group, by)
        return InSegments(tuple(segments[percent] for percent in segments if percent <= rollout.percent), note=note)

    def _segments_of(self, group: Group, by: str) -> dict[int, Segment]:
        """A larger share contains the smaller. For 20% and 60%, a second segment adds half of the remaining 80%."""
        if group not in self._segments:
            self._segments[group] = {}
            covered = 0
            for number, percent in enumerate(sorted(self._percents[group]), 1):
                added = math.floor(1000 * PERCENT * (percent - covered) / (PERCENT - covered)) / 1000
                name = as_key(f"group_{group.name}_{checksum_of(group)}_{number}")
                self._segments[group][percent] = Segment(name, Share(int(added) if added.is_integer() else added, by))
                covered = percent
        return self._segments[group]
