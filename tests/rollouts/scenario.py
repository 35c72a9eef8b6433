"""What a scenario consists of."""

from dataclasses import dataclass

from tests.conformance.world import MEMBERS
from tests.rollouts.applications import (
    Application,
    Value,
)
from tests.rollouts.endings import Promoted, RolledBack
from tests.rollouts.layouts import Layout


@dataclass(frozen=True, slots=True)
class Scenario:
    """A history and its right ending.

    Attributes:
        application: the one that the value affects. No value harms the `others`.
        before: the steps before the command starts.
        meanwhile: the steps once the first stage has begun.
        options: more arguments for `onevalue rollout`.
        first_members: those to which NAT sends the programs, until a member stops.
        old_members: those that run the previous release until they restart.
        is_alone: it measures a promised time, so no other scenario runs meanwhile.
        is_extended: CI omits it.
    """

    name: str
    layout: Layout
    application: Application
    value: Value
    ending: Promoted | RolledBack
    others: tuple[Application, ...] = ()
    before: tuple = ()
    meanwhile: tuple = ()
    every_s: int = 6
    options: tuple[str, ...] = ()
    first_members: tuple[str, ...] = tuple(MEMBERS)
    old_members: tuple[str, ...] = ()
    is_command_old: bool = False
    is_alone: bool = False
    is_extended: bool = False
