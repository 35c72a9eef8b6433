"""What clients of Redis may say to a node, and what they hear: the value is one key.

`RedisSession` is one client, without its connection: it takes the words of a request and returns the reply.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from onevalue.common.errors import ConflictError, OneValueError
from onevalue.common.logs import shown
from onevalue.common.scheduler import next_turn
from onevalue.common.secret_files import Right, digest_of
from onevalue.document.values import Value, bare_text
from onevalue.features.redis.database import KEYS, Database, RefusalError
from onevalue.features.redis.listener import NAMES_MAX, Listener
from onevalue.features.redis.patterns import key_of
from onevalue.features.redis.resp import ARGUMENTS_MAX, Reply
from onevalue.features.redis.text import parse_text
from onevalue.store.state import State, author_named

REDIS_VERSION: Final = "7.4.0"
"""The version that clients are told. From this one on, redis-py keeps values in memory."""

LARGE_VALUE_SIZE: Final = 16 * 1024
"""Bytes from which on a SET waits for its turn, as a large body of HTTP does: to parse it may take 50 ms."""


class RedisSession(Listener):
    """One client.

    Args:
        database: the value, and who may do what with it.
        forgot_token: is called when the client counts as one without a token again.

    Attributes:
        ended: the client wants to end the connection.
        token: what the node keeps of the token that the client has shown; b"" without one.
    """

    def __init__(self, database: Database, forgot_token: Callable[[], None]) -> None:
        super().__init__(database)
        self.ended = False
        self.token = b""
        self._forgot_token = forgot_token
        self._right: Right | None = None
        self._author = self._name = ""
        self._in_transaction = self._has_refused = False  # between MULTI and EXEC; a command there
        database.sessions += 1
        self._id = database.sessions

    def may(self, needed: Right) -> bool:
        """Return whether the client has shown the token that this needs, or needs none."""
        tokens = self._database.tokens()
        return tokens is None or tokens.permits(self._right, needed)

    def answer(self, words: Sequence[bytes]) -> "Reply | Deferred[Reply]":
        """Do what a request says, and return the reply.

        Raises:
            OneValueError: the request is refused. `error_text` says why.
        """
        name = words[0].upper()
        if self._in_transaction and name not in _OUT_OF_TRANSACTIONS:
            self._has_refused = True
            raise RefusalError("ERR there are no transactions here. With redis-py: pipeline(transaction=False)")
        command = COMMANDS.get(name)
        if command is None:
            self._demand(Right.READ)
            raise RefusalError(f"ERR unknown command '{_printable(words[0])}'")
        self._database.requests[command.label] += 1
        if command.needs is not None:
            self._demand(command.needs)
        if not command.least < len(words) <= command.most + 1:
            raise RefusalError(f"ERR wrong number of arguments for '{command.label}' command")
        if self._channels and not self.resp3 and name not in _WITH_CHANNELS:
            raise RefusalError(
                f"ERR Can't execute '{command.label}': with channels, RESP 2 has room for their messages only"
            )
        return command.run(self, words[1:])

    def _demand(self, needed: Right) -> None:
        if self.may(needed):
            return
        if self._right is None:
            raise RefusalError(f"NOAUTH Authentication required: AUTH with a token that may {needed.value}")
        raise RefusalError("NOPERM this token may only read")

    # Reading

    def get(self, words: Sequence[bytes]) -> Reply:
        """GET KEY."""
        return self._database.text if words[0] in KEYS else None

    def mget(self, words: Sequence[bytes]) -> Reply:
        """MGET KEY..."""
        return [self.get([each]) for each in words]

    def strlen(self, words: Sequence[bytes]) -> Reply:
        """STRLEN KEY."""
        return len(self._database.text) if words[0] in KEYS else 0

    def exists(self, words: Sequence[bytes]) -> Reply:
        """EXISTS KEY..."""
        return sum(each in KEYS for each in words)

    def type_of(self, words: Sequence[bytes]) -> Reply:
        """TYPE KEY."""
        return "string" if words[0] in KEYS else "none"

    def ttl(self, words: Sequence[bytes]) -> Reply:
        """TTL KEY: -1 for a key that stays, -2 for none."""
        return -1 if words[0] in KEYS else -2

    def keys(self, words: Sequence[bytes]) -> Reply:
        """KEYS PATTERN."""
        key = key_of(words[0])
        return [key] if key else []

    def scan(self, words: Sequence[bytes]) -> Reply:
        """SCAN CURSOR [MATCH PATTERN] [COUNT NUMBER] [TYPE TYPE]: all keys at once, so the cursor is back at 0."""
        cursor, *options = words
        if not cursor.isdigit():
            raise RefusalError("ERR invalid cursor")
        key, kind = key_of(b"*"), b"string"
        while options:
            match options[0].upper(), *options[1:]:
                case b"MATCH", pattern, *options:
                    key = key_of(pattern)
                case b"TYPE", kind, *options:
                    pass
                case b"COUNT", count, *options if count.isdigit() and int(count):
                    pass
                case _:
                    raise RefusalError("ERR syntax error: SCAN CURSOR [MATCH PATTERN] [COUNT NUMBER] [TYPE TYPE]")
        return [b"0", [key] if key and kind.lower() == b"string" else []]

    def dbsize(self, _words: Sequence[bytes]) -> Reply:
        """DBSIZE."""
        return 1

    def hget(self, words: Sequence[bytes]) -> Reply:
        """HGET KEY FIELD."""
        return self._database.members.get(words[1]) if words[0] in KEYS else None

    def hgetall(self, words: Sequence[bytes]) -> Reply:
        """HGETALL KEY."""
        return self._database.members if words[0] in KEYS else {}

    # Writing

    def set(self, words: Sequence[bytes]) -> "Reply | Deferred[Reply]":
        """SET KEY VALUE [IFEQ VALUE]: OK when the value is durable; nothing if the value is not that of IFEQ.

        XX and KEEPTTL change nothing for a key that always exists and never expires.
        """
        key, text, *options = words
        expected: bytes | None = None
        if key not in KEYS:
            raise RefusalError(f"ERR this node holds one key, '{KEYS[0].decode()}'")
        while options:
            match options[0].upper(), *options[1:]:
                case ((b"XX" | b"KEEPTTL"), *options):
                    pass
                case b"IFEQ", expected, *options:
                    pass
                case _:
                    raise RefusalError(
                        "ERR syntax error: of all options of SET, this node takes IFEQ VALUE, XX, KEEPTTL"
                    )
        if len(text) + len(expected or b"") < LARGE_VALUE_SIZE:
            return self._write(text, expected)
        return next_turn(self._database.turns).addCallback(lambda _: self._write(text, expected))

    def _write(self, text: bytes, expected: bytes | None) -> "Deferred[Reply]":
        database = self._database
        draft = parse_text(text, database.writer.drafts)
        if expected is None:
            return database.writer.write(draft, author=self._author or self._name).addCallback(self._written)
        replacing = Deferred.fromCoroutine(self._replace(expected, draft.whole))
        return replacing.addCallbacks(self._written, _nothing_after_conflict)

    def _written(self, state: State) -> Reply:
        self.wrote(state)
        return "OK"

    async def _replace(self, expected: bytes, value: Value) -> State:
        def replaced(found: Value) -> Value:
            if not self._is(found, expected):
                raise ConflictError("the value is another one")
            return value

        named = () if isinstance(value, dict) else [()]  # as `Writer.write` does
        return await self._database.writer.change(replaced, author=self._author or self._name, named=named)

    def _is(self, value: Value, text: bytes) -> bool:
        """Return whether a client means `value` by this text, whatever the form of its JSON."""
        found = bare_text(value)
        if found == text:
            return True
        try:
            return found == bare_text(parse_text(text, self._database.writer.drafts).whole)
        except OneValueError:  # no value reads like this, or it would be written otherwise
            return False

    def delete(self, _words: Sequence[bytes]) -> Reply:
        """DEL KEY..."""
        raise RefusalError(f"ERR there is always a value. SET {KEYS[0].decode()} null")

    def publish(self, _words: Sequence[bytes]) -> Reply:
        """PUBLISH CHANNEL TEXT."""
        raise RefusalError("ERR the channel tells changes of the value: SET it")

    # Transactions

    def watch(self, _words: Sequence[bytes]) -> Reply:
        """WATCH KEY..."""
        raise RefusalError("ERR there are no transactions here. To write only on an old value: SET value NEW IFEQ OLD")

    def multi(self, _words: Sequence[bytes]) -> Reply:
        """MULTI: all until EXEC is refused. But clients wait for each answer, and must find the way out."""
        self._in_transaction, self._has_refused = True, False
        return "OK"

    def exec(self, _words: Sequence[bytes]) -> Reply:
        """EXEC."""
        self._end_transaction("EXEC")
        if self._has_refused:
            raise RefusalError("EXECABORT Transaction discarded because of previous errors.")
        return []

    def discard(self, _words: Sequence[bytes]) -> Reply:
        """DISCARD."""
        self._end_transaction("DISCARD")
        return "OK"

    def _end_transaction(self, command: str) -> None:
        if not self._in_transaction:
            raise RefusalError(f"ERR {command} without MULTI")
        self._in_transaction = False

    # The connection

    def hello(self, words: Sequence[bytes]) -> Reply:
        """HELLO [VERSION [AUTH USER TOKEN] [SETNAME NAME]]."""
        version, *options = [*words] or [b"3" if self.resp3 else b"2"]
        if version not in {b"2", b"3"}:
            raise RefusalError("NOPROTO unsupported protocol version")
        while options:
            match options[0].upper(), *options[1:]:
                case b"AUTH", _, token, *options:
                    self.auth([token])
                case b"SETNAME", name, *options:
                    self._name = _author(name)
                case _:
                    raise RefusalError("ERR syntax error in HELLO")
        self._demand(Right.READ)
        self.resp3 = version == b"3"
        facts: dict[bytes, Reply] = {b"server": b"redis", b"version": REDIS_VERSION.encode(), b"proto": int(version)}
        return facts | {b"id": self._id, b"mode": b"standalone", b"role": b"master", b"modules": []}

    def auth(self, words: Sequence[bytes]) -> Reply:
        """AUTH [USER] TOKEN. Without a token file every token is right, as over HTTP."""
        tokens = self._database.tokens()
        if tokens is not None:
            right = tokens.right_of(words[-1])
            if right is None:
                raise RefusalError("WRONGPASS invalid username-password pair or user is disabled.")
            self._right, self._author = right, author_named(tokens.comment_of(words[-1]))
            self.token = digest_of(words[-1])
        return "OK"

    def client(self, words: Sequence[bytes]) -> Reply:
        """CLIENT SETINFO, SETNAME, GETNAME, ID, TRACKING, CACHING."""
        match words[0].upper(), *words[1:]:
            case b"SETNAME", name:
                self._name = _author(name)
            case (b"GETNAME",):
                return self._name.encode() or None
            case (b"ID",):
                return self._id
            case b"TRACKING", _, *_:
                self.track(words[1:])
            case b"CACHING", word:
                self.cache(word)
            case b"SETINFO", _, _:
                pass
            case _:
                raise RefusalError(f"ERR unknown subcommand '{_printable(words[0])}'. Try SETNAME, ID or TRACKING.")
        return "OK"

    def ping(self, words: Sequence[bytes]) -> Reply:
        """PING [TEXT]."""
        if self._channels and not self.resp3:
            return [b"pong", words[0] if words else b""]
        return words[0] if words else "PONG"

    def echo(self, words: Sequence[bytes]) -> Reply:
        """ECHO TEXT."""
        return words[0]

    def select(self, words: Sequence[bytes]) -> Reply:
        """SELECT 0."""
        if words[0] != b"0":
            raise RefusalError("ERR DB index is out of range")
        return "OK"

    def info(self, _words: Sequence[bytes]) -> Reply:
        """INFO: what clients look at before they begin."""
        lines = [
            f"redis_version:{REDIS_VERSION}",
            f"onevalue_version:{self._database.version}",
            "redis_mode:standalone",
        ]
        return "\r\n".join(["# Server", *lines, "loading:0", "role:master", ""]).encode()

    def command(self, _words: Sequence[bytes]) -> Reply:
        """COMMAND [DOCS]: nothing, which redis-cli takes for an old server."""
        return []

    def reset(self, _words: Sequence[bytes]) -> Reply:
        """RESET: the connection is as new."""
        self.forget()
        self._in_transaction = False
        self._right, self.token = None, b""
        self._author = self._name = ""
        self._forgot_token()
        return "RESET"

    def quit(self, _words: Sequence[bytes]) -> Reply:
        """QUIT."""
        self.ended = True
        return "OK"


@dataclass(frozen=True, slots=True)
class Command:
    """A command of clients.

    Attributes:
        label: its name in errors and metrics.
        run: takes the arguments, and returns the reply.
        least, most: number of arguments.
        needs: the right that a client needs; None: any client may send it.
    """

    label: str
    run: "Callable[[RedisSession, Sequence[bytes]], Reply | Deferred[Reply]]"
    least: int = 0
    most: int = ARGUMENTS_MAX
    needs: Right | None = Right.READ


COMMANDS: Final[Mapping[bytes, Command]] = {
    each.label.upper().encode(): each
    for each in (
        Command("get", RedisSession.get, 1, 1),
        Command("set", RedisSession.set, 2, needs=Right.WRITE),
        Command("mget", RedisSession.mget, 1, NAMES_MAX),
        Command("strlen", RedisSession.strlen, 1, 1),
        Command("exists", RedisSession.exists, 1),
        Command("type", RedisSession.type_of, 1, 1),
        Command("ttl", RedisSession.ttl, 1, 1),
        Command("pttl", RedisSession.ttl, 1, 1),
        Command("keys", RedisSession.keys, 1, 1),
        Command("scan", RedisSession.scan, 1),
        Command("dbsize", RedisSession.dbsize, 0, 0),
        Command("hget", RedisSession.hget, 2, 2),
        Command("hgetall", RedisSession.hgetall, 1, 1),
        Command("del", RedisSession.delete, 1, needs=Right.WRITE),
        Command("watch", RedisSession.watch, 1),
        Command("multi", RedisSession.multi, 0, 0),
        Command("exec", RedisSession.exec, 0, 0),
        Command("discard", RedisSession.discard, 0, 0),
        Command("subscribe", RedisSession.subscribe, 1),
        Command("psubscribe", RedisSession.psubscribe, 1),
        Command("unsubscribe", RedisSession.unsubscribe),
        Command("punsubscribe", RedisSession.punsubscribe),
        Command("publish", RedisSession.publish, 2, 2, needs=Right.WRITE),
        Command("hello", RedisSession.hello, needs=None),
        Command("auth", RedisSession.auth, 1, 2, needs=None),
        Command("client", RedisSession.client, 1),
        Command("ping", RedisSession.ping, 0, 1),
        Command("echo", RedisSession.echo, 1, 1),
        Command("select", RedisSession.select, 1, 1),
        Command("info", RedisSession.info),
        Command("command", RedisSession.command),
        Command("reset", RedisSession.reset, 0, 0, needs=None),
        Command("quit", RedisSession.quit, needs=None),
    )
}
"""All commands by their names in capitals."""

_WITH_CHANNELS = frozenset([b"SUBSCRIBE", b"PSUBSCRIBE", b"UNSUBSCRIBE", b"PUNSUBSCRIBE", b"PING", b"QUIT", b"RESET"])
_OUT_OF_TRANSACTIONS = frozenset([b"EXEC", b"DISCARD", b"RESET", b"QUIT"])


def _nothing_after_conflict(failure: Failure) -> Reply:
    failure.trap(ConflictError)
    return None


def _printable(word: bytes) -> str:
    return shown(word.decode("utf-8", "replace"))


def _author(name: bytes) -> str:
    return author_named(_printable(name))
