"""Change notifications for one Redis client: Pub/Sub messages, and invalidations for client-side caching."""

from collections.abc import Sequence
from typing import Final

from onevalue.features.redis.database import KEYS, Database, RefusalError
from onevalue.features.redis.patterns import key_of
from onevalue.features.redis.resp import Push, Reply, Several
from onevalue.store.state import State

NAMES_MAX: Final = 4
"""Maximum keys in one MGET, and maximum subscriptions per client. Each key or subscription yields the whole value.

Exceeding it is an error.
"""

_SYNTAX = "ERR syntax error: CLIENT TRACKING ON|OFF [NOLOOP] [OPTIN|OPTOUT|BCAST [PREFIX START]...]"


class Listener:
    """The part of a session that handles change notifications. `resp3` says whether the client speaks RESP 3."""

    def __init__(self, database: Database) -> None:
        self.resp3 = False
        self._database = database
        self._channels: dict[tuple[bytes, bytes], list[Reply]] = {}  # message prefixes, by kind and name or pattern
        self._known = ""  # tag of the last change that the client was notified of
        self._tracked: list[Reply] = []  # keys that the client may have cached
        self._tracking: frozenset[bytes] = frozenset()  # ON, and the options
        self._own = ""  # tag of the client's own last write, with NOLOOP

    # Channels

    def subscribe(self, args: Sequence[bytes]) -> Reply:
        if not all(channel in KEYS for channel in args):
            raise RefusalError(f"ERR the only channel is '{KEYS[0].decode()}'")
        return self._enter(b"subscribe", b"message", args)

    def psubscribe(self, args: Sequence[bytes]) -> Reply:
        if not all(key_of(pattern) for pattern in args):
            raise RefusalError(f"ERR the pattern does not match the only channel, '{KEYS[0].decode()}'")
        return self._enter(b"psubscribe", b"pmessage", args)

    def unsubscribe(self, args: Sequence[bytes]) -> Reply:
        return self._leave(b"unsubscribe", b"message", args)

    def punsubscribe(self, args: Sequence[bytes]) -> Reply:
        return self._leave(b"punsubscribe", b"pmessage", args)

    def _enter(self, command: bytes, kind: bytes, names: Sequence[bytes]) -> Reply:
        if len(self._channels) + len(names) > NAMES_MAX:
            raise RefusalError(f"ERR too many subscriptions (limit {NAMES_MAX})")
        replies = Several()
        for name in names:
            self._channels[kind, name] = [kind, name] if kind == b"message" else [kind, name, key_of(name)]
            replies.append(Push([command, name, len(self._channels)]))
        self._listen()
        return replies

    def _leave(self, command: bytes, kind: bytes, names: Sequence[bytes]) -> Reply:
        replies = Several()
        for name in names or [name for subscribed, name in self._channels if subscribed == kind]:
            self._channels.pop((kind, name), None)
            replies.append(Push([command, name, len(self._channels)]))
        if not replies:  # every command needs a reply
            replies.append(Push([command, None, len(self._channels)]))
        self._listen()
        return replies

    # Client-side caching

    def track(self, args: Sequence[bytes]) -> None:
        """CLIENT TRACKING ON|OFF [NOLOOP] [OPTIN] [OPTOUT] [BCAST [PREFIX START]...].

        Reads are not tracked individually: every change sends an invalidation.
        """
        chosen = {args[0].upper()}
        prefixes = []
        options = args[1:]
        while options:
            match options[0].upper(), *options[1:]:
                case b"PREFIX", prefix, *options:
                    prefixes.append(prefix)
                case (b"NOLOOP" | b"OPTIN" | b"OPTOUT" | b"BCAST") as option, *options:
                    chosen.add(option)
                case b"REDIRECT", *_:
                    raise RefusalError("ERR Client tracking needs RESP 3, without REDIRECT")
                case _:
                    raise RefusalError(_SYNTAX)
        if not chosen & {b"ON", b"OFF"}:
            raise RefusalError(_SYNTAX)
        if prefixes and b"BCAST" not in chosen:
            raise RefusalError("ERR PREFIX option requires BCAST mode to be enabled")
        if len(chosen & {b"OPTIN", b"OPTOUT", b"BCAST"}) > 1:
            raise RefusalError("ERR OPTIN, OPTOUT and BCAST are not compatible with each other")
        if b"ON" in chosen and not self.resp3:
            raise RefusalError("ERR Client tracking needs RESP 3, without REDIRECT")
        self._tracking = frozenset(chosen if b"ON" in chosen else ())
        names = [key for key in KEYS if not prefixes or key.startswith(tuple(prefixes))]
        self._tracked = [*names] if self._tracking and b"OPTIN" not in self._tracking else []
        self._listen()

    def cache(self, word: bytes) -> None:
        """CLIENT CACHING YES|NO: whether the client caches the result of the next command."""
        mode = {b"YES": b"OPTIN", b"NO": b"OPTOUT"}.get(word.upper())
        if mode is None:
            raise RefusalError("ERR syntax error: CLIENT CACHING takes YES or NO")
        if mode not in self._tracking:
            raise RefusalError(
                f"ERR CLIENT CACHING {word.decode().upper()} is only valid when tracking is enabled in"
                f" {mode.decode()} mode."
            )
        if mode == b"OPTIN":
            self._tracked = [*KEYS]
            self._listen()

    def wrote(self, state: State) -> None:
        """Record the client's own write, so that NOLOOP can suppress its invalidation."""
        if b"NOLOOP" in self._tracking:
            self._own = state.tag

    # Notifications

    def _listen(self) -> None:
        """Register for change notifications if the client has subscriptions or tracked keys; otherwise unregister."""
        if not (self._channels or self._tracked):
            self.close()
        elif self not in self._database.listeners:
            self._known = self._database.last_change.tag
            self._database.listeners[self] = None

    def take_notifications(self) -> Reply:
        """Return the pending notifications, possibly none, and mark them as sent."""
        replies = Several()
        last = self._database.last_change.tag
        if last != self._known:
            self._known = last
            if self._tracked and self.resp3 and last != self._own:
                replies.append(Push([b"invalidate", self._tracked]))
            replies += [Push([*prefix, self._database.text]) for prefix in self._channels.values()]
        return replies

    def forget(self) -> None:
        """Revert to RESP 2, with no subscriptions or tracking."""
        self.resp3 = False
        self._channels.clear()
        self._tracked = []
        self._tracking = frozenset()
        self.close()

    def close(self) -> None:
        self._database.listeners.pop(self, None)
