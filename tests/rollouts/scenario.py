"""What a scenario consists of."""

from dataclasses import dataclass

from tests.conformance.programs import PROVIDERS
from tests.conformance.world import MEMBERS
from tests.rollouts.applications import (
    FLAG,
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
        options: more arguments for the command. A ramp omits `--stages`.
        first_members: those to which NAT sends the programs, until a member stops.
        old_members: those that run the previous release until they restart.
        command_release: a released commit; None for the tree under test.
        is_alone: it measures a promised time, so no other scenario runs meanwhile.
        why_no_ramp: why it runs only as a rollout.
        is_ramp: set by ramps.py.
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
    command_release: str | None = None
    is_alone: bool = False
    why_no_ramp: str = ""
    is_ramp: bool = False

    def flag(self, *, is_on):
        """Return the flag as it is before, or after, a change that has passed."""
        if self.is_ramp:
            return {"enabled": True, "enabled_for": {"percent": 100 if is_on else 0}}
        return is_on

    def arguments(self):
        options = ["--every", f"{self.every_s}s", *self.options]
        if not self.is_ramp:
            return ["rollout", f".{FLAG}=true", *options]
        # A provider's driver follows the flag without a user, so it would read no lower step.
        steps = "100%" if self.application.kind in PROVIDERS else "10%,50%,100%"
        return ["flag", f".{FLAG}", steps, *options]
