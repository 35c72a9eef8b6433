"""Staged rollouts: some hosts read a new value before all others do.

During a rollout every node holds the same value, for example

    {"release": "v1.2", "$rollout": {"on": ["web-1"], "next": {"release": "v1.3"}, "from": "1f0c4d2a9b3e5f67"}}

Programs on web-1 read `{"release": "v1.3"}`, programs on all other hosts `{"release": "v1.2"}`. `State.on` tells
what a host reads. Order, tags, spreading and journal know nothing of rollouts.

`from` is the tag of the value without the rollout. A node of an older version keeps `$rollout` when it changes a member
beside it. Then `from` is wrong, and the rollout has ended: the change holds on all hosts.
"""

from collections.abc import Mapping

from onevalue.common.errors import OneValueError, RemoteProtocolError
from onevalue.lib.frozen import frozen
from onevalue.store.json_parts import Path
from onevalue.store.json_values import VALUE_DEPTH_MAX, VALUE_SIZE_MAX, Value, canonical, demand_size, is_deeper, tag_of

ROLLOUT = "$rollout"
"""Name of the member that describes a rollout. Programs never read it."""

STAGE_PATH: Path = (ROLLOUT,)
"""Where the stage is in the whole value."""


class UnfitRolloutError(OneValueError):
    """The value cannot be rolled out in stages."""


@frozen
class Stage:
    """One stage of a rollout.

    Attributes:
        on: names of the hosts whose programs read `next`.
        next: the new value, an object.
    """

    on: tuple[str, ...]
    next: Mapping[str, Value]

    @property
    def next_tag(self) -> str:
        """The tag of `next` (`json_values.tag_of`), by which programs name the value that they have applied."""
        return tag_of(canonical(dict(self.next)))


def stage_of(value: Value) -> Stage | None:
    """Return the stage in a value; None if there is no rollout, or if it has ended by a change beside it."""
    if not isinstance(value, dict) or ROLLOUT not in value:
        return None
    match value[ROLLOUT]:
        case {"on": list(on), "next": dict(next_value), "from": str(tag)} if tag == tag_of(canonical(plain(value))):
            return Stage(tuple(name for name in on if isinstance(name, str)), next_value)
    return None


def stage_member_of(value: Value) -> Value:
    """Return what stands at STAGE_PATH, also if an older version has ended that stage; None if nothing does."""
    return value.get(ROLLOUT) if isinstance(value, dict) else None


def plain(value: Value) -> Value:
    """Return the value without its rollout: what hosts read that are in no stage."""
    if not isinstance(value, dict) or ROLLOUT not in value:
        return value
    return {name: member for name, member in value.items() if name != ROLLOUT}


def refuse_reserved(value: Value) -> None:
    """Raise RemoteProtocolError if a value that a client writes has a member ROLLOUT that is no rollout.

    Each write ends the rollout, so it leaves this member out, and the client would miss it.
    """
    if isinstance(value, dict) and ROLLOUT in value:
        match value[ROLLOUT]:
            case {"on": list(), "next": dict(), "from": str()}:
                pass
            case _:
                raise RemoteProtocolError(
                    f"the name {ROLLOUT!r} is reserved for rollouts: give this member another one"
                )


def staged(value: Value, stage: Stage) -> Value:
    """Return a plain value with a stage of a rollout in it.

    Raises:
        UnfitRolloutError: old or new value is no object, or has a member with a reserved name, or they do not fit.
        TooLargeError: both values together are too large.
    """
    if not isinstance(value, dict):
        raise UnfitRolloutError("only an object can be rolled out in stages, and the value is none")
    # Of two states of one generation the one without `$rollout` must be larger, so that no stage overwrites a return.
    # That holds if no other name begins with `$rollout`.
    if reserved := [name for name in (*value, *stage.next) if name.startswith(ROLLOUT)]:
        raise UnfitRolloutError(f"the name {reserved[0]!r} is reserved for rollouts")
    rollout: Value = {"on": list(stage.on), "next": dict(stage.next), "from": tag_of(canonical(value))}
    result: Value = {**value, ROLLOUT: rollout}
    demand_size(result, VALUE_SIZE_MAX)
    if is_deeper(canonical(result), VALUE_DEPTH_MAX):
        raise UnfitRolloutError(
            f"in a rollout a value has at most {VALUE_DEPTH_MAX - 2} arrays and objects in each other"
        )
    return result
