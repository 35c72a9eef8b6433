"""Refuse the writes of our commands and clients before 0.15 that this node would misread.

They send neither `kind` nor `literal`. A write that only takes away must still go through, so the routes check that.
The command of 0.15 is understood, except that it cannot say that its user has confirmed a removal.
"""

from dataclasses import replace

from twisted.web.iweb import IRequest

from onevalue.document.values import Value
from onevalue.store.state import MESSAGE_SIZE_MAX, State
from onevalue.web.requests import is_own_client, note, text
from onevalue.web.responses import ProblemError
from onevalue.web.writes.options import key_tags_of
from onevalue.writing.booleans import meant_patch
from onevalue.writing.kinds import APPLY_MARK, is_undo
from onevalue.writing.options import WriteOptions


class OutdatedClientError(ProblemError):
    def __init__(self) -> None:
        detail = "this node would misread the write, because the command or client is older than 0.15. Upgrade it"
        super().__init__(400, f"{detail}, and repeat the write. Until then, it can still turn flags off")


def has_unstated_kind(request: IRequest) -> bool:
    """Return whether only its message marks a write as an undo or a job's. It would pass for a person's decision."""
    if b"kind" in request.args or not is_own_client(request):
        return False
    message = note(request.args, "message", MESSAGE_SIZE_MAX)
    return is_undo(message) or APPLY_MARK.search(message) is not None


def has_unstated_literal(request: IRequest, patch: Value, current: State, options: WriteOptions) -> bool:
    """Return whether a boolean in a conditional patch is meant to replace a flag, but would only set its switch."""
    if b"literal" in request.args or not is_own_client(request):
        return False
    seen = [tag.path for tag in key_tags_of(request)]
    if options.is_blind and not seen:
        return False
    literal = replace(options, is_literal=True, is_blind=bool(seen), seen=seen)
    return meant_patch(patch, current.value, current, literal) != meant_patch(patch, current.value, current, options)


def may_have_confirmed_removals(request: IRequest) -> bool:
    """Return whether a patch may come from the command of 0.15, which asks its user, but then adds no condition.

    Later clients mark each patch that has no condition with `literal=false`.
    """
    return is_own_client(request) and text(request.args, "literal") != "false"
