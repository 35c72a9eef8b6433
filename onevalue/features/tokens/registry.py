"""This node's tokens: the ledger on disk and in memory, and the access that follows from it."""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from math import inf

from twisted.application.service import Service
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger

from onevalue.common.errors import JournalError
from onevalue.common.monitoring.logs import LimitedLog
from onevalue.common.scheduling.scheduler import cancel
from onevalue.common.security.tokens import Right
from onevalue.document.paths import Path
from onevalue.features.tokens.grants import Grant, parse_grant
from onevalue.features.tokens.history import parse_record, subject_of
from onevalue.features.tokens.ledger import REVOKED, Entries, Ledger
from onevalue.features.tokens.scopes import Pace, Scope
from onevalue.store.journal.journal import Journal
from onevalue.store.journal.records import Action, Row
from onevalue.web.access import Access, IssuedToken

FEATURE = "tokens"  # the name of the ledger in the journal and in sync messages
EXPIRY_CHECK_S = 1.0  # the longest time between two checks for expired tokens, because the wall clock may jump


class Registry(Service):
    """Applies changes of the ledger: first to the node's access checks, then to its disk.

    Args:
        wall_clock: seconds since 1970, by which tokens expire.
        is_enabled: whether calls between nodes are authenticated. If not, this node does not replicate the ledger, and
            honours no grant, since it would not learn of its revocation.
    """

    name = FEATURE
    _log = Logger(namespace="onevalue.features.tokens")

    def __init__(
        self,
        *,
        reactor: IReactorTime,
        wall_clock: Callable[[], float],
        journal: Journal,
        access: Access,
        pace: Pace,
        is_enabled: bool,
        changed: Callable[[str], None],
    ) -> None:
        self.is_enabled = is_enabled
        self.ledger = Ledger()
        self.grants: dict[str, Grant] = {}
        self.history: list[tuple[str, Action]] = []
        access.history = self.history
        self._reactor = reactor
        self._wall_clock = wall_clock
        self._journal = journal
        self._access = access
        self._pace = pace
        self._changed = changed
        self._tokens: dict[str, IssuedToken] = {}
        self._valid_from = -inf  # no token expires between these two times
        self._valid_until = inf
        self._timer: IDelayedCall | None = None

    def load(self, *, trusts_grants: bool = True) -> None:
        """Load the stored ledger. Without `trusts_grants`, load only its revocations."""
        stored = self._stored()
        self._apply(self.ledger.merge({key: text for key, text in stored.items() if trusts_grants or text == REVOKED}))

    def discard_stored_grants(self) -> None:
        """Delete the stored grants that no other node has confirmed: they may be those of another cluster."""
        if foreign := self._stored().keys() - self.ledger.entries.keys():
            self._journal.save_rows([Row(FEATURE, digest, "") for digest in foreign])

    def merge(self, entries: Mapping[str, str], actions: Sequence[Action] = ()) -> Deferred[JournalError | None]:
        """Put entries into effect at once, and fire like `Journal.save_rows` when they are on disk."""
        changed = self.ledger.merge(entries)
        self._apply(changed)
        # Save even if nothing has changed: an earlier merge of the same entries may still be waiting for the disk.
        return self._journal.save_rows([Row(FEATURE, *entry) for entry in changed.items()], actions)

    def export(self) -> Entries:
        """Return the grants and revocations, without the history."""
        return {key: text for key, text in self.ledger.entries.items() if text == REVOKED or key in self.grants}

    def named(self, name: str) -> dict[str, Grant]:
        """Return the grants with this name. There are several if they were created concurrently."""
        return {digest: grant for digest, grant in self.grants.items() if grant.name == name}

    def startService(self) -> None:
        super().startService()
        self._check_expiry()

    def stopService(self) -> None:
        super().stopService()
        cancel(self._timer)

    def _has_lapsed(self, name: str) -> bool:
        grants = self.named(name).values()
        was_issued = bool(grants) or any(action.subject == subject_of(name) for _, action in self.history)
        return was_issued and all(grant.has_expired(self._wall_clock()) for grant in grants)

    def _all_scopes(self) -> set[Path]:
        now = self._wall_clock()
        valid = [grant for grant in self.grants.values() if not grant.has_expired(now)]
        return {scope for grant in valid for scope in (*grant.write, *grant.rollout)}

    def _stored(self) -> Entries:
        return {row.key: row.text for row in self._journal.contents.rows if row.feature == FEATURE}

    def _apply(self, changed: Entries) -> None:
        for digest, text in changed.items():
            self.grants.pop(digest, None)
            self._tokens.pop(digest, None)
            grant = None if text == REVOKED else parse_grant(text)
            if grant is not None:
                self.grants[digest] = grant
                right = Right.WRITE if grant.write or grant.rollout else Right.READ
                # Each token has its own limit, so that one cannot suppress the lines about another.
                log = partial(_log_refusal, LimitedLog(self._log, self._reactor.seconds), grant.name)
                scope = Scope(grant, self._pace, log, self._has_lapsed, self._all_scopes)
                self._tokens[digest] = IssuedToken(right, grant.name, scope, log)
            elif (record := parse_record(text)) is not None:
                self.history.append(record)
        if changed:
            self._publish()
            self._changed(self.ledger.hash)

    def _publish(self) -> None:
        """Pass the tokens that have not expired to the access checks."""
        now = self._wall_clock()
        valid = (digest for digest, grant in self.grants.items() if self.is_enabled and not grant.has_expired(now))
        self._access.issue({bytes.fromhex(digest): self._tokens[digest] for digest in valid})
        deadlines = [grant.expires for grant in self.grants.values() if grant.expires is not None]
        self._valid_from = max((deadline for deadline in deadlines if deadline <= now), default=-inf)
        self._valid_until = min((deadline for deadline in deadlines if deadline > now), default=inf)
        self._check_expiry()

    def _check_expiry(self) -> None:
        cancel(self._timer)
        if not self.running or (self._valid_from, self._valid_until) == (-inf, inf):
            return
        now = self._wall_clock()
        if self._valid_from <= now < self._valid_until:
            self._timer = self._reactor.callLater(min(self._valid_until - now, EXPIRY_CHECK_S), self._check_expiry)
        else:
            self._publish()


def _log_refusal(lines: LimitedLog, name: str, reason: str) -> None:
    lines.warn("refused a request with the token {name}: {reason}", name=name, reason=reason)
