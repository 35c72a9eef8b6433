"""A grant: the name, scopes and expiry of one token. It is stored under the token's digest, never with the token."""

import json
import re
from dataclasses import dataclass

from onevalue.document.paths import Path, PathError, path_of, path_text
from onevalue.document.values import Value, canonical

NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._@+-]{0,63}")
"""The format of a token's name, which becomes the author of its writes."""

PREFIX = "ovt_"  # the start of every token, by which people and secret scanners recognize it
SECRET_SIZE = 24  # random bytes in a token
BY_DIGEST = "sha256:"  # precedes a token's digest in hex, where that is given instead of its name
EXPIRES_MAX_S = 10 * 366 * 86400  # the longest lifetime of a token that expires


@dataclass(frozen=True, slots=True, kw_only=True)
class Grant:
    """What one token may do. Without any scope, it may only read.

    Attributes:
        write: the subtrees that it may change.
        rollout: the subtrees that it may change only in stages, even inside a `write` scope.
        expires: when it stops working, in seconds since 1970; None for never.
        created: when it was created, in seconds since 1970.
    """

    name: str
    write: tuple[Path, ...] = ()
    rollout: tuple[Path, ...] = ()
    expires: int | None = None
    created: int = 0
    created_by: str = ""

    def has_expired(self, now: float) -> bool:
        """Return whether the token has expired at this wall-clock time."""
        return self.expires is not None and self.expires <= now

    @property
    def scope_text(self) -> str:
        """The scopes, as the options of `onevalue token create`."""
        scopes = (("--write", self.write), ("--rollout", self.rollout))
        return " ".join(f"{option} {path_text(path)}" for option, paths in scopes for path in paths) or "read-only"

    def permissions(self) -> dict[str, Value]:
        return {
            "write": [path_text(path) for path in self.write],
            "rollout": [path_text(path) for path in self.rollout],
            "expires": self.expires,
        }

    def to_json(self) -> dict[str, Value]:
        return {"name": self.name, **self.permissions(), "created": self.created, "created_by": self.created_by}

    @property
    def text(self) -> str:
        """The grant as it is stored and replicated."""
        return canonical(self.to_json()).decode()


def parse_grant(text: str) -> Grant | None:
    """Parse `Grant.text`. Return None for anything else, so that an unknown format grants nothing."""
    try:
        match json.loads(text):
            case {
                "name": str(name),
                "write": list(write),
                "rollout": list(rollout),
                "expires": int() | None as expires,
                "created": int(created),
                "created_by": str(by),
                **rest,
            } if NAME.fullmatch(name) and not rest:
                writes, rollouts = (tuple(path_of(str(path)) for path in paths) for paths in (write, rollout))
                return Grant(name=name, write=writes, rollout=rollouts, expires=expires, created=created, created_by=by)
    except ValueError, PathError:
        pass
    return None
