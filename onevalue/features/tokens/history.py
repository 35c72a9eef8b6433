"""Records of who created and revoked each token. They are entries of the ledger, so they outlive any one host.

A record is stored under its own hash. It is not a grant, so it gives no access.
"""

import json
from hashlib import sha256

from onevalue.document.values import Value, canonical
from onevalue.features.tokens.ledger import GRANT_SIZE_MAX, Entries
from onevalue.store.journal.records import Action


def subject_of(name: str) -> str:
    return f"token {name}"


def record_of(host: str, action: Action) -> Entries:
    """Return the ledger entry for an action. If it is too large, omit the scopes, and then also the message."""
    brief = action._replace(old=_without_scopes(action.old), new=_without_scopes(action.new))
    for candidate in (action, brief, brief._replace(message="…")):
        text = canonical([host, *candidate])
        if len(text) <= GRANT_SIZE_MAX:
            return {sha256(text).hexdigest(): text.decode()}
    return {}


def _without_scopes(permissions: Value) -> Value:
    if not isinstance(permissions, dict):
        return None
    return permissions | {"write": ["…"], "rollout": ["…"]}


def parse_record(text: str) -> tuple[str, Action] | None:
    """Return the host and the action in a record, or None for any other entry."""
    try:
        match json.loads(text):
            case [str(host), int(time) | float(time), str(author), str(message), str(subject), old, new]:
                return host, Action(time, author, message, subject, old, new)
    except ValueError, RecursionError:
        pass
    return None
