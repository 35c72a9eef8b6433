"""Recognize the kind of a write: an undo, a restore or a rollback.

A state has no field for its kind, so its message carries a mark. The marks are a stored format, which other releases
and the web UI share. Never reword them.
"""

import re

UNDO_PREFIX = "undo of "
ROLLBACK_PREFIX = "rollout taken back: "
RAMP_ROLLBACK_PREFIX = "ramp rolled back: "
RESTORE_MARK = "restored the backup"  # follows the user's own message, if there is one
EXPIRY_MESSAGE = "override expired"
_TTL_MARK = re.compile(r"\(for \d[^()]*\)$")


def is_undo(message: str) -> bool:
    return message.startswith(UNDO_PREFIX)


def is_restore(message: str) -> bool:
    return RESTORE_MARK in message


def is_ramp_rollback(message: str) -> bool:
    return message.startswith(RAMP_ROLLBACK_PREFIX)


def mentions_ttl(message: str) -> bool:
    return _TTL_MARK.search(message) is not None


def rollback_reason(message: str) -> str | None:
    """Return None for a write that is not a rollback."""
    if not message.startswith(ROLLBACK_PREFIX):
        return None
    return message.removeprefix(ROLLBACK_PREFIX)
