"""What one client of Redis hears of changes: messages of channels, and that the value in its memory is old."""

from collections.abc import Sequence
from typing import Final

from onevalue.features.redis.database import KEYS, Database, RefusalError
from onevalue.features.redis.patterns import key_of
from onevalue.features.redis.resp import Push, Reply, Several
from onevalue.store.state import State

NAMES_MAX: Final = 4
"""Keys of MGET, and channels and patterns of one client; more are refused. Each gets the whole value."""

_SYNTAX = "ERR syntax error: CLIENT TRACKING ON|OFF [NOLOOP] [OPTIN|OPTOUT|BCAST [PREFIX START]...]"


class Listener:
    """The part of a client's session that hears of changes.

    Attributes:
        resp3: the client asked for version 3 of the format.
    """

    def __init__(self, database: Database) -> None:
        self.resp3 = False
        self._database = database
        self._channels: dict[tuple[bytes, bytes], list[Reply]] = {}  # how messages begin, by kind and name or pattern
        self._known = ""  # tag of the last change that the client has heard of, if it listens
        self._tracked: list[Reply] = []  # names of the value that the client may have in memory
        self._tracking: frozenset[bytes] = frozenset()  # ON, and the options
        self._own = ""  # tag of the last change by the client itself, if it asked not to hear of those

    # Channels

    def subscribe(self, words: Sequence[bytes]) -> Reply:
        """SUBSCRIBE CHANNEL..."""
        if not all(each in KEYS for each in words):
            raise RefusalError(f"ERR this node has one channel, '{KEYS[0].decode()}'")
        return self._enter(b"subscribe", b"message", words)

    def psubscribe(self, words: Sequence[bytes]) -> Reply:
        """PSUBSCRIBE PATTERN..."""
        if not all(key_of(each) for each in words):
            raise RefusalError(f"ERR this node has one channel, '{KEYS[0].decode()}', which does not fit the pattern")
        return self._enter(b"psubscribe", b"pmessage", words)

    def unsubscribe(self, words: Sequence[bytes]) -> Reply:
        """UNSUBSCRIBE [CHANNEL...]."""
        return self._leave(b"unsubscribe", b"message", words)

    def punsubscribe(self, words: Sequence[bytes]) -> Reply:
        """PUNSUBSCRIBE [PATTERN...]."""
        return self._leave(b"punsubscribe", b"pmessage", words)

    def _enter(self, command: bytes, kind: bytes, names: Sequence[bytes]) -> Reply:
        if len(self._channels) + len(names) > NAMES_MAX:
            raise RefusalError(f"ERR a client has at most {NAMES_MAX} channels")
        replies = Several()
        for name in names:
            self._channels[kind, name] = [kind, name] if kind == b"message" else [kind, name, key_of(name)]
            replies.append(Push([command, name, len(self._channels)]))
        self._listen()
        return replies

    def _leave(self, command: bytes, kind: bytes, names: Sequence[bytes]) -> Reply:
        replies = Several()
        for name in names or [name for each, name in self._channels if each == kind]:
            self._channels.pop((kind, name), None)
            replies.append(Push([command, name, len(self._channels)]))
        if not replies:  # each command gets an answer
            replies.append(Push([command, None, len(self._channels)]))
        self._listen()
        return replies

    # Values in the client's memory

    def track(self, words: Sequence[bytes]) -> None:
        """Do CLIENT TRACKING ON|OFF [NOLOOP] [OPTIN] [OPTOUT] [BCAST [PREFIX START]...].

        The node does not note what the client reads. It tells of each change, and the client drops what it has.
        """
        chosen, prefixes = {words[0].upper()}, []
        options = words[1:]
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
        """Do CLIENT CACHING YES|NO: the client keeps what the next command reads, or does not."""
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
        """Remember a state that the client itself has written. With NOLOOP it does not hear of its own writes."""
        if b"NOLOOP" in self._tracking:
            self._own = state.tag

    # Telling

    def _listen(self) -> None:
        """Begin or end to listen to the database, as the client asks for it."""
        if not (self._channels or self._tracked):
            self.close()
        elif self not in self._database.listeners:
            self._known = self._database.last_change.tag
            self._database.listeners[self] = None

    def news(self) -> Reply:
        """Return what the client must hear now, an empty list if there is nothing."""
        replies, last = Several(), self._database.last_change.tag
        if last != self._known:
            self._known = last
            if self._tracked and self.resp3 and last != self._own:
                replies.append(Push([b"invalidate", self._tracked]))
            replies += [Push([*beginning, self._database.text]) for beginning in self._channels.values()]
        return replies

    def forget(self) -> None:
        """Go back to version 2 of the format, without channels and without a memory of the client."""
        self.resp3 = False
        self._channels.clear()
        self._tracked, self._tracking = [], frozenset()
        self.close()

    def close(self) -> None:
        """Tell the client nothing more."""
        self._database.listeners.pop(self, None)
