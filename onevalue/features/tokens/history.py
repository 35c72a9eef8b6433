"""Records of who created and revoked each token. They are entries of the ledger, so they outlive any one host.

A record is stored under its own hash. It is not a grant, so release 0.3 replicates it and otherwise ignores it.
"""

import json
from hashlib import sha256

from onevalue.document.values import canonical
from onevalue.features.tokens.ledger import GRANT_SIZE_MAX, Entries
from onevalue.store.journal.records import Action


def subject_of(name: str) -> str:
    return f"token {name}"


def record_of(host: str, action: Action) -> Entries:
    """Return the ledger entry for an action. If it is too large, omit the scopes, and then also the message."""
    old, new = (each | {"write": ["…"], "rollout": ["…"]} if isinstance(each, dict) else None for each in action[-2:])
    brief = action._replace(old=old, new=new)
    texts = (canonical([host, *each]) for each in (action, brief, brief._replace(message="…")))
    text = next((each for each in texts if len(each) <= GRANT_SIZE_MAX), None)
    return {} if text is None else {sha256(text).hexdigest(): text.decode()}


def parse_record(text: str) -> tuple[str, Action] | None:
    """Return the host and the action in a record, or None for any other entry."""
    try:
        match json.loads(text):
            case [str(host), int(time) | float(time), str(author), str(message), str(subject), old, new]:
                return host, Action(time, author, message, subject, old, new)
    except (ValueError, RecursionError):
        pass
    return None
