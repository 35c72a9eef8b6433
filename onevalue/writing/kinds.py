"""Recognize the kind of a write: an undo, a restore, a rollback, an expiry, a schedule's or a pipeline's.

A state has no field for its kind, so its message carries a mark. A client states the kind of its write, and the node
respells all other marks. They are stored in histories, audit trails and backups, and the web UI reads them too. Never
reword them.
"""

import re
from enum import StrEnum

UNDO_PREFIX = "undo of "
UNDO_NOTE = "(undo)"  # follows the user's own message
ROLLBACK_PREFIX = "rollout taken back: "
RAMP_ROLLBACK_PREFIX = "ramp rolled back: "
RESTORE_MARK = "restored the backup"  # follows the user's own message, if there is one
SCHEDULED_PREFIX = "scheduled by "
CANCELLED_PREFIX = "schedule cancelled: "
EXPIRY_MESSAGE = "override expired"
APPLY_MARK = re.compile(r"\((apply (?P<base>[0-9a-f]{8})\.\.(?P<file>[0-9a-f]{8}))\)")  # cli/apply/stale_base.py
_TTL_MARK = re.compile(r"\(for \d[^()]*\)$")
_TTL_NOTE = re.compile(r"\((?:(?:\.[^()]* )?for [\d.]+ (?:d|h|min|s)|\.[^()]* made permanent)\)$")


class WriteKind(StrEnum):
    """What a client says that its write is."""

    PLAIN = "plain"
    UNDO = "undo"
    ROLLBACK = "rollback"
    RESTORE = "restore"
    APPLY = "apply"


def without_marks(text: str, but: WriteKind = WriteKind.PLAIN) -> str:
    """Respell a client's text, at the same length, so that it passes for no other kind of write.

    Marks can turn a killed flag on, because `apply` and `undo` do not take such writes for a person's decision.
    """
    prefixes = [SCHEDULED_PREFIX, CANCELLED_PREFIX, EXPIRY_MESSAGE]
    if but is not WriteKind.UNDO:
        prefixes.append(UNDO_PREFIX)
        text = text.replace(UNDO_NOTE, "[undo]")
    if but is not WriteKind.ROLLBACK:
        prefixes += [ROLLBACK_PREFIX, RAMP_ROLLBACK_PREFIX]
    if but is not WriteKind.RESTORE:
        text = text.replace(RESTORE_MARK, RESTORE_MARK.capitalize())
    if but is not WriteKind.APPLY:
        text = APPLY_MARK.sub(r"[\1]", text)
    return text[0].upper() + text[1:] if text.startswith(tuple(prefixes)) else text


def is_undo(message: str) -> bool:
    return message.startswith(UNDO_PREFIX) or UNDO_NOTE in message


def is_reversal(message: str) -> bool:
    """Return whether a write only takes an earlier one back."""
    return is_undo(message) or message.startswith((ROLLBACK_PREFIX, RAMP_ROLLBACK_PREFIX))


def is_restore(message: str) -> bool:
    return RESTORE_MARK in message


def is_ramp_rollback(message: str) -> bool:
    return message.startswith(RAMP_ROLLBACK_PREFIX)


def is_scheduled_step(message: str) -> bool:
    return message.startswith(SCHEDULED_PREFIX)


def is_cancellation(message: str) -> bool:
    return message.startswith(CANCELLED_PREFIX)


def mentions_ttl(message: str) -> bool:
    return _TTL_MARK.search(message) is not None


def without_ttl_note(message: str) -> str:
    """Remove "(for 1 h)", "(.nav for 1 h)" or "(.nav made permanent)", which validation/validator.py appends."""
    return _TTL_NOTE.sub("", message).rstrip()


def rollback_reason(message: str) -> str | None:
    """Return None for a write that is not a rollback."""
    if not message.startswith(ROLLBACK_PREFIX):
        return None
    return message.removeprefix(ROLLBACK_PREFIX)
