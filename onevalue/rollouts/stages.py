"""The two writes of a rollout at a node: a stage begins, and the rollout ends."""

from onevalue.common.errors import OneValueError
from onevalue.common.types import Generation
from onevalue.store.stage import Stage, staged
from onevalue.store.state import State
from onevalue.store.store import Condition
from onevalue.store.writer import Writer


class NoRolloutError(OneValueError):
    """There is no rollout that could end."""


async def begin_stage(
    writer: Writer,
    stage: Stage,
    condition: Condition | None = None,
    *,
    author: str = "",
    message: str = "",
    force: bool = False,
) -> State:
    """Write the newest value with this stage, as `Writer.change` does.

    Raises:
        WriteRefusedError: as `Writer.change`.
        UnfitRolloutError: as `staged`.
        TooLargeError: as `staged`, and as `Drafts.of` for the value of the stage.
    """
    writer.drafts.of(dict(stage.next))

    def make(base: State) -> State:
        return State(Generation(0), staged(base.value, stage))

    return await writer.derive(make, condition, author, message, force=force)


async def end_rollout(
    writer: Writer,
    next_tag: str | None = None,
    condition: Condition | None = None,
    *,
    author: str = "",
    message: str = "",
) -> State:
    """Write the newest value without its rollout, as `Writer.change` does. With `next_tag`, end only that rollout.

    The schema never refuses this: a way back must work.

    Raises:
        WriteRefusedError: as `Writer.change`.
        NoRolloutError: there is none.
    """

    def make(base: State) -> State:
        if base.stage is None or next_tag not in {None, base.stage.next_tag}:
            raise NoRolloutError("no rollout is under way")
        return base.without_stage

    return await writer.derive(make, condition, author, message, force=True)
