"""Read the files of secrets that options name: keys of gossip, HTTP tokens, and the key of an agent RPC.

A file is read only if it is regular, small, and closed to other users. It can be read again while the node runs. No
error text shows anything of what is in a file.

`KeyringFile` is the one file of secrets that the node writes itself.
"""

import hmac
import json
import os
import re
import stat
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from enum import Enum
from hashlib import sha256
from pathlib import Path
from typing import Final, Generic, TypeVar

from onevalue.common.data_directory import FILE_MODE, make_folder, unusable
from onevalue.common.errors import ConfigError, LocalProtocolError
from onevalue.common.key_text import KEY_SIZES, KEYS_MAX, decode_key, encode_key, fingerprint
from onevalue.common.logs import reason, shown
from onevalue.common.text_files import text_of

T = TypeVar("T")

OTHERS_MODE = 0o077
"""Permission bits that a file of secrets must not have."""

HANDED_OVER_MODE = 0o037
"""The same for a file that another program has handed over, and that the user of this process cannot close.

Kubernetes opens a secret to the group of the pod. systemd opens a credential to the service by an access list, which
looks like a right of the group. In both cases the file belongs to root.
"""


@dataclass(frozen=True, slots=True)
class SecretFile(Generic[T]):
    """A file of secrets that an option names.

    Attributes:
        option: name of the option, for errors.
        what: name of the secrets, for errors: "keys".
        size_max: largest size in bytes.
        parse: reads the text, or raises ValueError. Its message continues a sentence that begins with the path.
        path: absolute, because a daemon changes its working directory.
    """

    option: str
    what: str
    size_max: int
    parse: Callable[[str], T]
    path: Path

    def read(self) -> T:
        """Read the file as it is now.

        Raises:
            ConfigError: the file cannot be read, others may read it, or its text is wrong. The message names option and
                file, and shows nothing of the text.
        """
        with named(f"--{self.option}: {self.path}"):
            return self.parse(read_secrets(self.path, self.what, self.size_max))


@contextmanager
def named(subject: str, alternative: str = "") -> Iterator[None]:
    """Turn errors into a ConfigError whose message begins with `subject` and ends with what to do."""
    try:
        yield
    except OSError as error:
        problem = f"cannot be read: {reason(error)}. Put a file there that the user who runs onevalue may read"
        raise ConfigError(f"{subject} {problem}{alternative}") from None
    except ValueError as error:
        raise ConfigError(f"{subject} {error}{alternative}") from None


def read_secrets(path: Path, what: str, size_max: int) -> str:
    """Read a file of secrets, if it is closed to other users.

    The open file is checked, so that nobody can replace it between check and reading. Symbolic links are followed.
    Bytes that are no UTF-8 become U+FFFD, because a comment may have some.

    Args:
        path: the file.
        what: name of the secrets, for errors: "keys".
        size_max: largest size in bytes.

    Raises:
        OSError: the file cannot be read.
        ValueError: the file is not regular, too large, open to others, or belongs to neither root nor the user of this
            process. The message continues a sentence that begins with the path.
    """
    without_waiting = getattr(os, "O_NONBLOCK", 0)  # for the writer of a pipe. Windows has no such pipes
    descriptor = os.open(path, os.O_RDONLY | without_waiting)
    try:
        _check(path, os.fstat(descriptor), what)
        with os.fdopen(descriptor, "rb", closefd=False) as file:
            data = file.read(size_max + 1)
    finally:
        os.close(descriptor)
    if len(data) > size_max:
        raise ValueError(f"has more than {size_max} bytes. Leave only the {what} in it")
    return text_of(data, "replace")


def _check(path: Path, status: os.stat_result, what: str) -> None:
    if not stat.S_ISREG(status.st_mode):
        raise ValueError("is not a regular file. Put one there")
    if not hasattr(os, "geteuid"):
        return  # Windows, where only clients run: Python does not show who may read a file there
    if status.st_uid not in {0, user := os.geteuid()}:
        who = f"user {status.st_uid}, neither to root nor to user {user}, who runs onevalue"
        raise ValueError(f"belongs to {who}. If its {what} are yours, run chown {user} {path}")
    credentials = os.environ.get("CREDENTIALS_DIRECTORY")  # systemd's folder for this service, if there is one
    is_handed_over = status.st_uid != user or (credentials and path.parent == Path(credentials))
    if status.st_mode & (HANDED_OVER_MODE if is_handed_over else OTHERS_MODE):
        raise ValueError(f"is open to others than its owner. Run chmod 600 {path}")


KEY_FILE_SIZE_MAX = 16384
"""Bytes of a file of keys: enough for KEYS_MAX of the longest, and comments."""

KeyFile = SecretFile[tuple[bytes, ...]]


def key_file(path: Path) -> KeyFile:
    """Return the file that `--key-file` names. It holds 1 .. KEYS_MAX different keys, the primary first.

    The file has one of two forms: a base64 key a line, as `serf keygen` prints it, with blank lines and comments that
    begin with #; or the JSON array of Serf's keyring file.
    """
    return SecretFile("key-file", "keys", KEY_FILE_SIZE_MAX, _parse_keys, path.absolute())


class KeyringFile:
    """The keyring that a node keeps in its data folder, in Serf's form, so that a Serf agent can use the file.

    Args:
        path: in a folder that only this process uses. Only one thread may save at a time.
    """

    def __init__(self, path: Path) -> None:
        self._path = path

    def load(self) -> tuple[bytes, ...] | None:
        """Return the keys that were saved last, the primary first; None if there is no file.

        Raises:
            ConfigError: the file is refused as a key file would be, or its folder cannot be used.
        """
        try:
            self._path.lstat()
        except FileNotFoundError:
            return None
        except OSError as error:  # the folder is closed to us: the file may be there or not
            raise ConfigError(unusable(self._path.parent, error)) from None
        alternative = ", or move it away: the node then starts with --key-file"
        with named(f"{self._path}: the kept keyring", alternative), suppress(FileNotFoundError):
            return _parse_keys(read_secrets(self._path, "keys", KEY_FILE_SIZE_MAX))
        return None

    def save(self, keys: Sequence[bytes]) -> None:
        """Replace the saved keys. The file is whole and private at every moment, also after a crash.

        Raises:
            OSError: the system refused, and the old file is as it was. But if the last step failed, the fsync of the
                folder, the new file is there, and a crash may bring back the old one.
            LocalProtocolError: there are no keys, too many, or one of the wrong size. The old file is as it was.
        """
        if not 0 < len(keys) <= KEYS_MAX or any(len(key) not in KEY_SIZES for key in keys):
            raise LocalProtocolError(f"a keyring has 1 to {KEYS_MAX} keys, each of 16, 24 or 32 bytes")
        make_folder(self._path.parent)
        new = self._path.with_name(f"{self._path.name}.new")
        folder = os.open(self._path.parent, os.O_RDONLY)
        try:
            new.unlink(missing_ok=True)  # from a save that a crash cut short
            # O_EXCL: do not write through a link, nor into a file with other permissions.
            with os.fdopen(os.open(new, os.O_WRONLY | os.O_CREAT | os.O_EXCL, FILE_MODE), "w") as file:
                json.dump([encode_key(key) for key in keys], file, indent=2)
                file.flush()
                os.fsync(file.fileno())
            new.replace(self._path)
            os.fsync(folder)
        finally:
            with suppress(OSError):  # fails after the rename; after an error, report that one
                new.unlink()
            os.close(folder)


def choose_keys(given: tuple[bytes, ...], kept: tuple[bytes, ...] | None) -> tuple[tuple[bytes, ...], str | None]:
    """Return the keys to start with, and a warning if the user may expect others.

    The kept keyring wins: it has followed the changes of keys in the cluster, and the key file has not.

    Args:
        given: the keys of the key file; empty without one.
        kept: from `KeyringFile.load`.
    """
    if kept is None:
        return given, None
    if not given:
        return kept, (
            "no --key-file is given, but a keyring is kept from before, so the node goes on with its keys (primary:"
            f" {fingerprint(kept[0])}). To go back to plain, take the cluster back in the three steps, and remove it"
        )
    if given[0] in kept:
        return kept, None
    return kept, (
        f"the primary key of --key-file (fingerprint {fingerprint(given[0])}) is not in the kept keyring, which is used"
        f" instead (its primary: {fingerprint(kept[0])}). Put the present key into the key file, or remove the kept"
        " keyring to start anew"
    )


def _parse_keys(text: str) -> tuple[bytes, ...]:
    keys: dict[bytes, None] = {}  # as an ordered set
    for where, item in _json_items(text) if text.lstrip().startswith("[") else _lines(text):
        try:
            keys[decode_key(item)] = None
        except ValueError as error:
            raise ValueError(f"is wrong in {where}: {error}. Write it as `serf keygen` prints it") from None
    if not keys:
        raise ValueError("holds no key. Put one into it, as `serf keygen` prints it")
    if len(keys) > KEYS_MAX:
        raise ValueError(f"holds more than {KEYS_MAX} keys. Take out those that are no longer used")
    return tuple(keys)


def _lines(text: str) -> Iterator[tuple[str, str]]:
    for number, line in enumerate(map(str.strip, text.split("\n")), 1):
        if line and not line.startswith("#"):
            yield f"line {number}", line


def _json_items(text: str) -> Iterator[tuple[str, str]]:
    try:
        items = json.loads(text)
    except (ValueError, RecursionError) as error:
        where = f" (line {error.lineno}, column {error.colno})" if isinstance(error, json.JSONDecodeError) else ""
        raise ValueError(f'is no JSON array{where}. Write ["KEY", "KEY"], or one base64 key a line') from None
    for number, item in enumerate(items, 1):
        yield (
            f"key {number} of the array",
            item if isinstance(item, str) else "-",
        )  # "-" is no base64 either, and is refused as such


TOKENS_MAX = 64
"""Largest number of tokens in a file. Each request is compared with all of them."""

TOKEN_LENGTH_MIN = 16
"""Characters of the shortest token: 16 random ones of base64 have 96 bits."""

TOKEN_LENGTH_MAX = 256
"""Characters of the longest token."""

TOKEN_FILE_SIZE_MAX = 65536
"""Bytes of a file of tokens: enough for TOKENS_MAX of the longest, and comments."""

_TOKEN = re.compile(r"[A-Za-z0-9._~+/-]+=*")  # b64token of RFC 6750, 2.1

_RANDOM = re.compile(
    r"(?<![A-Za-z0-9])(?=(?:[A-Za-z]*+[0-9]++[A-Za-z]){3})[A-Za-z0-9]{20}"  # digits and letters, well mixed
    r"|[A-Za-z0-9+/]{22}="  # padded base64
)
"""Finds a generated token, but not a long name."""

_ENTRY = rf"(?:read|write)\s++(?=[A-Za-z0-9._~+/=-]{{{TOKEN_LENGTH_MIN}}})"
_SECOND_ENTRY = re.compile(rf"\S{_ENTRY}|^\S+\s+{_ENTRY}|{_ENTRY}\S*[0-9]")
"""Finds another entry in `TOKEN COMMENT`, but not prose such as "may write release-configuration"."""

_SWALLOWED_ENTRY = re.compile(rf"#.*[^#\s]{_ENTRY}(?:{_RANDOM.pattern})")
"""Matches a comment line to which an entry was appended."""

_LEAKING_COMMENT = (
    "the comment contains what looks like a token, and comments are public. Put each token on its own line (a newline"
    " may be missing), or change the comment"
)


class Right(Enum):
    """What a token permits. A token to write permits reading too."""

    READ = "read"
    WRITE = "write"


def digest_of(token: bytes) -> bytes:
    """Return what a node keeps of a token."""
    return sha256(token).digest()


@dataclass(frozen=True, slots=True)
class Tokens:
    """The tokens of a node. Only their digests are kept, so that no log or dump of this process can show a token.

    Attributes:
        rights: the right of each token, by SHA-256 of the token.
        comments: what stands behind the tokens in the file, by the same digests. Writes show it as their author.
    """

    rights: Mapping[bytes, Right] = field(repr=False)
    comments: Mapping[bytes, str] = field(default_factory=dict, repr=False)

    def right_of(self, token: bytes) -> Right | None:
        """Return the right of a token; None if the token is unknown."""
        return self.rights.get(self._known(token))

    def permits(self, right: Right | None, needed: Right) -> bool:
        """Return whether a client may do what needs `needed`. `right` is that of its token, None without a token.

        If no token is for reading, everybody may read.
        """
        if needed is Right.READ:
            return right is not None or not self.count(Right.READ)
        return right is Right.WRITE

    def comment_of(self, token: bytes) -> str:
        """Return the comment of a token; "" if there is none, or the token is unknown."""
        return self.comments.get(self._known(token), "")

    def entry_of(self, digest: bytes) -> object:
        """Return all that the file says of a client, given the digest of its token; b"" stands for no token."""
        right = self.rights.get(digest)
        return right, self.comments.get(digest), self.permits(right, Right.READ)

    def _known(self, token: bytes) -> bytes:
        """Return the digest of a known token, else b"".

        The token is compared with all known ones, each in constant time. So the time of an answer does not show how
        much of a token was right, nor which one it was.
        """
        digest, found = digest_of(token), b""
        for known in self.rights:
            if hmac.compare_digest(digest, known):
                found = known
        return found

    def count(self, right: Right) -> int:
        """Return the number of tokens with exactly this right."""
        return sum(each is right for each in self.rights.values())

    def __str__(self) -> str:
        return " and ".join(f"{self.count(right)} to {right.value}" for right in (Right.WRITE, Right.READ))


def agree(before: Tokens | None, now: Tokens | None, digest: bytes) -> bool:
    """Return whether a new file says the same as the one before of a client (see `Tokens.entry_of`).

    Then the client may keep what it has got, such as an open stream.
    """
    return (before and before.entry_of(digest)) == (now and now.entry_of(digest))


def parse_tokens(text: str) -> Tokens:
    """Read tokens from the text of a file with lines such as `write TOKEN` or `write TOKEN ann from the shop team`.

    Blank lines and lines that begin with # are skipped.

    Raises:
        ValueError: there is no token, or too many, a line is invalid, or a token is there twice or in a comment. The
            message continues a sentence that begins with the path, names the line, and shows nothing of it.
    """
    rights: dict[bytes, Right] = {}
    comments: dict[bytes, str] = {}
    seen: dict[bytes, str] = {}
    for number, line in enumerate(text.split("\n"), 1):
        if _SWALLOWED_ENTRY.match(line.strip()):
            raise ValueError(f"is wrong in line {number}: a comment runs into an entry. Put the entry on its own line")
    entries: list[tuple[str, str, str]] = []
    for where, line in _lines(text):
        try:
            right, token, comment = _parse_token(line)
        except ValueError as error:
            raise ValueError(f"is wrong in {where}: {error}") from None
        entries.append((where, token, comment))
        digest = digest_of(token.encode())
        if digest in seen:
            raise ValueError(f"is wrong in {where}: it has the token of {seen[digest]}. Make a new one")
        rights[digest], comments[digest], seen[digest] = right, shown(comment), where
        if len(rights) > TOKENS_MAX:
            raise ValueError(f"holds more than {TOKENS_MAX} tokens. Take out those that are no longer used")
    if not rights:
        raise ValueError("holds no token. Put a line into it: write TOKEN, where `openssl rand -hex 32` prints one")
    for where, _, comment in entries:
        if any(token in comment for _, token, _ in entries):
            raise ValueError(f"is wrong in {where}: {_LEAKING_COMMENT}")
    return Tokens(rights, comments)


def _parse_token(line: str) -> tuple[Right, str, str]:
    """Return the right, the token and the comment in a line."""
    first, token, comment, *_ = [*line.split(maxsplit=2), "", ""]
    if first not in {right.value for right in Right}:
        raise ValueError("it must begin with write or read, and a token after it")
    if _SECOND_ENTRY.search(f"{token} {comment}") or _RANDOM.search(comment):
        raise ValueError(_LEAKING_COMMENT)
    if not TOKEN_LENGTH_MIN <= len(token) <= TOKEN_LENGTH_MAX:
        raise ValueError(f"a token has {TOKEN_LENGTH_MIN} to {TOKEN_LENGTH_MAX} characters, not {len(token)}")
    if not _TOKEN.fullmatch(token):
        raise ValueError("a token has only letters and digits of ASCII, - . _ ~ + / and = at its end (RFC 6750)")
    return Right(first), token, " ".join(comment.removeprefix("#").split())


TokenFile = SecretFile[Tokens]


def token_file(path: Path) -> TokenFile:
    """Return the file that `--token-file` names; `parse_tokens` has its form."""
    return SecretFile("token-file", "tokens", TOKEN_FILE_SIZE_MAX, parse_tokens, path.absolute())


AUTH_KEY_SIZE_MAX: Final = 1024
"""Bytes of a file with the key of an agent RPC, and so of the key."""

AuthFile = SecretFile[str]


def auth_file(option: str, path: Path) -> AuthFile:
    """Return a file with the key of an agent RPC, ours or a Serf agent's. The key is its first line, stripped."""
    return SecretFile(option, "key", AUTH_KEY_SIZE_MAX, _parse_auth_key, path.absolute())


def _parse_auth_key(text: str) -> str:
    key = text.partition("\n")[0].strip()
    if not key:
        raise ValueError("has no key in its first line. Put one there: `openssl rand -hex 32` prints one")
    return key
