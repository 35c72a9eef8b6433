"""The declaration of an option, and functions that read the texts of options.

These functions return the value, or raise ValueError. The message continues a sentence that begins with the text: "is
not an integer from 1 to 64".
"""

import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, fields
from pathlib import Path
from typing import Any, Generic, TypeVar

from onevalue.common.addresses import is_numeric, split_host_port
from onevalue.common.errors import ConfigError, RemoteProtocolError
from onevalue.common.members import HTTP_TAG
from onevalue.common.option_text import QUOTES, bare, in_units, items, variable_in
from onevalue.common.secret_files import SecretFile, named
from onevalue.common.types import GOSSIP_PORT_DEFAULT
from onevalue.document.values import VALUE_SIZE_MAX, Value, parse_value
from onevalue.gossip.settings import SerfSettings, SwimSettings
from onevalue.gossip.wire.encryption import LABEL_SIZE_MAX
from onevalue.store.schema import SCHEMA_SIZE_MAX, Schema

T = TypeVar("T")
Number = TypeVar("Number", int, float)

NAME_LENGTH_MAX = 128
"""Bytes of the name of a node."""

_SETTINGS = {each.name: each.default for kind in (SwimSettings, SerfSettings) for each in fields(kind)}
_YES, _NO = ("yes", "true", "1", "on", "y", "t"), ("no", "false", "0", "off", "n", "f")
_HOST_NAME = re.compile(r"[A-Za-z0-9._-]{1,253}")
_NUMBERS = re.compile(r"[0-9.]+")
_NO_HOST = re.compile(r"""[\s"'`$@|<>{}()\\]""")
_ORIGIN = re.compile(r"https?://([a-z0-9._-]{1,253}|\[[0-9a-f:]+\])(:[0-9]{1,5})?")


@dataclass(frozen=True, slots=True, kw_only=True)
class Option:
    """How users set a field of `NodeConfig`.

    Attributes:
        usage: `--history-max N`; of a flag `--no-journal`.
        meaning: a cell of the table in docs/options.md, in Markdown.
        read: reads the text.
        default: the next cell of that table, with the range.
        many: the largest number of values. Above 1, users may repeat the option, or give a comma list.
        also: another variable of the environment; "" for none.
        only_with: the option without which this one has no effect: `--rpc`.
        beside_agent: False if the option has no effect with `--engine agent`.
        verbatim: how to change the text on all hosts, if it says who a node is. A running cluster may count on quotes
            and blanks in it, so they stay.
        is_json: the text is JSON, so its quotes count.
        feature: the directory in features/ that implements the option, if any (feature.py).
    """

    usage: str
    meaning: str
    read: Callable[[str], object]
    default: str
    many: int = 1
    also: str = ""
    only_with: str = ""
    beside_agent: bool = True
    verbatim: str = ""
    is_json: bool = False
    feature: str = ""

    @property
    def name(self) -> str:
        """The name on the command line: `history-max`."""
        return self.usage.split()[0].removeprefix("--")

    @property
    def variable(self) -> str:
        """The name in the environment: `ONEVALUE_HISTORY_MAX`."""
        return f"ONEVALUE_{self.name.replace('-', '_').upper()}"

    def cleaned(self, text: str) -> str:
        """Return the text without what shells, Docker and habits leave around it.

        Raises:
            ConfigError: the text has a variable that nobody has replaced.
        """
        if self.is_json or self._counts(text):
            return text
        plain = self._plain(text)
        if (name := variable_in(plain)) is not None:
            raise ConfigError(
                f"--{self.name}: {text!r} has {name}, which no shell has replaced. Write what it stands for"
            )
        return plain

    def warning(self, text: str) -> str:
        """Return what may be wrong in a text that stays as it is, and how to change it; "" for most texts."""
        if not self.verbatim or not self._counts(text):
            return ""
        plain, read = self._plain(text), ",".join(self._parts(text)) if self.many > 1 else text
        if plain == read and variable_in(text) is None:
            return ""
        return f"--{self.name}: {text!r} counts as it is, with each quote, blank, ~ or $ in it. {self.verbatim}"

    def _plain(self, text: str) -> str:
        """Return what the text most likely means."""
        if self.many > 1 and not self.verbatim:
            return ",".join(items(text))
        if self.many > 1:  # names and tags may have blanks in them
            parts = (bare(part).strip(QUOTES) for part in self._parts(text))
            return ",".join(re.sub(r"\s*=\s*", "=", part, count=1) for part in parts)
        plain = bare(text)
        return str(Path(plain).expanduser()) if self._is_path and plain.startswith("~") else plain

    def _counts(self, text: str) -> bool:
        """Return whether a node may have been running with this text."""
        if self._is_path:
            with suppress(OSError, ValueError):  # no path can be so long, or has a zero in it
                return Path(text).exists()
            return False
        try:
            return bool(self.verbatim) and self.value_of(text) is not None
        except ConfigError:
            return False

    @property
    def _is_path(self) -> bool:
        return self.usage.endswith((" FILE", " FOLDER"))

    @staticmethod
    def _parts(text: str) -> list[str]:
        return [part.strip() for part in text.split(",") if part.strip()]

    def value_of(self, text: str) -> Any:
        """Return the value of a text; a tuple of values if there may be many.

        Raises:
            ConfigError: the text is wrong. The message names the option.
        """
        if self.many == 1:
            return self._value(text)
        parts = self._parts(text)
        if len(parts) > self.many:
            raise ConfigError(f"--{self.name}: at most {self.many}, not {len(parts)}")
        return tuple(map(self._value, parts))

    def _value(self, text: str) -> object:
        try:
            return self.read(text)
        except ValueError as error:
            raise ConfigError(f"--{self.name}: {text!r} {error}") from None


def option(text: str, read: Callable[[str], T], default: T, *, words: str = "", also: str = "", **more: Any) -> T:
    """Declare a field of `NodeConfig` that users can set.

    Args:
        text: `--history-max N: the number of states that the node keeps`, in Markdown.
        read: reads what a user gives.
        default: the value if no user gives any.
        words: the default in words, if the value does not say it.
        also: another variable of the environment with the same meaning.
        more: see `Option`.
    """
    usage, _, meaning = text.partition(": ")
    meaning += f". Also `{also}`" if also else ""
    shown = f"{words or _shown(default)}{f' ({read})' if isinstance(read, Within) else ''}"
    declared = Option(usage=usage, meaning=meaning, read=read, default=shown, also=also, **more)
    return field(default=default, metadata={"option": declared})


def option_list(text: str, read: Callable[[str], T], many: int, **more: Any) -> tuple[T, ...]:
    """Declare a field with at most `many` values. Users repeat the option, or give a comma list."""
    return option(text, read, (), many=many, **more)  # type: ignore[arg-type]  # `read` reads one of them


def _shown(default: object) -> str:
    if isinstance(default, bool):
        return "yes" if default else "no"
    return "none" if default in {None, (), b""} else str(default).removesuffix(".0")


@dataclass(frozen=True, slots=True)
class Within(Generic[Number]):
    """Reads a number from `low` to `high`."""

    kind: type[Number]
    low: Number
    high: Number
    units: Mapping[str, float] = field(default_factory=dict)

    def __call__(self, text: str) -> Number:
        """Return the number."""
        with suppress(ValueError):
            number = self.kind(in_units(text, self.units))
            if "_" not in text and self.low <= number <= self.high:
                return number
        raise ValueError(f"is not {'an integer' if self.kind is int else 'a number'} from {self}")

    def __str__(self) -> str:
        return f"{self.low} to {self.high}"


def one_of(*words: str) -> Callable[[str], str]:
    """Return a function that takes these words only."""

    def read(text: str) -> str:
        if text.lower() not in words:
            raise ValueError(f"is none of {', '.join(words)}")
        return text.lower()

    return read


def yes_or_no(text: str) -> bool:
    """Read yes or no, also as systemd and YAML spell them."""
    word = text.lower()
    if word not in {*_YES, *_NO}:
        raise ValueError("is neither yes nor no")
    return word in _YES


def file_of(kind: Callable[[Path], SecretFile[T]]) -> Callable[[str], SecretFile[T]]:
    """Return a function that takes the path of a file of secrets, if the file can be used now."""

    def read(text: str) -> SecretFile[T]:
        file = kind(Path(text))
        file.read()
        return file

    return read


def file_unless_none(kind: Callable[[Path], SecretFile[T]]) -> Callable[[str], SecretFile[T] | None]:
    """Return what `file_of` returns, but take a file with only the word `none` for no file.

    The service reads that word where /etc has no such file: systemd cannot leave options out (deploy/onevalue.service).
    """

    def read(text: str) -> SecretFile[T] | None:
        file = kind(Path(text))
        says = SecretFile(file.option, file.what, file.size_max, str.strip, file.path).read()
        return None if says == "none" else file_of(kind)(text)

    return read


@dataclass(frozen=True, slots=True)
class SchemaFile:
    """The file that `--schema` names. Its path is absolute, because a daemon changes its working directory."""

    path: Path

    def read(self) -> Schema:
        """Return the schema that is in the file now. Raise ConfigError if there is none, or one with a fault."""
        with named(f"--schema: {self.path}"):
            with self.path.open("rb") as file:
                text = file.read(SCHEMA_SIZE_MAX + 1)
            return Schema(text, str(self.path))


def schema_file(text: str) -> SchemaFile:
    """Take the path of a schema, if that can be used now."""
    file = SchemaFile(Path(text).absolute())
    file.read()
    return file


def join_address(text: str) -> str:
    """Take HOST[:PORT] as it is, because the node looks the host up again and again."""
    if "://" in text:
        raise ValueError(f"is a URL: write {text.partition('://')[2].partition('/')[0].partition(':')[0]}")
    host, _ = split_host_port(text, GOSSIP_PORT_DEFAULT)
    if _NUMBERS.fullmatch(host) and not is_numeric(host):
        raise ValueError("is no address: it has four numbers up to 255")
    if _NO_HOST.search(host):
        raise ValueError("has a character that no host name has")
    return text


def node_name(text: str) -> str:
    """Take the name of a node."""
    if not 0 < len(text.encode()) <= NAME_LENGTH_MAX or not text.isprintable() or "/" in text or text in {".", ".."}:
        raise ValueError(f"is no name: 1 to {NAME_LENGTH_MAX} bytes, printable, no slash, and not only dots")
    return text


def host_name(text: str) -> str:
    """Take the name of a host."""
    if not _HOST_NAME.fullmatch(text):
        raise ValueError("is no host name; give names without ports, and commas between")
    return text


def web_origin(text: str) -> str:
    """Take the origin of a web site, and return it as browsers send it: without a slash and the usual port."""
    text = text.lower().removesuffix("/")
    text = text.removesuffix(":443" if text.startswith("https:") else ":80")
    if not _ORIGIN.fullmatch(text):
        raise ValueError("is no origin, such as https://shop.example or http://localhost:3000")
    return text


def cluster_label(text: str) -> bytes:
    """Read the label of a cluster."""
    found = text.encode("utf-8", "surrogateescape")
    if len(found) > LABEL_SIZE_MAX:
        raise ConfigError(f"--label: at most {LABEL_SIZE_MAX} bytes, not {len(found)}")
    return found


def first_value(text: str) -> Value:
    """Read the value before the first write."""
    try:
        return parse_value(text.encode("utf-8", "surrogateescape"), VALUE_SIZE_MAX)
    except RemoteProtocolError as error:
        raise ConfigError(f"--initial: {error}") from None


def member_tag(text: str) -> tuple[str, str]:
    """Read KEY=VALUE."""
    key, separator, value = text.partition("=")
    if not separator or not key:
        raise ValueError("is not KEY=VALUE")
    if not text.isprintable():  # lone surrogates too: what the command line could not decode
        raise ValueError("is not printable")
    if key == HTTP_TAG:
        raise ValueError("is set by the node itself")
    return key, value


def gossip_setting(text: str) -> tuple[str, float | int | bool]:
    """Read NAME=VALUE, where NAME is a field of SwimSettings or SerfSettings."""
    name, separator, value = text.partition("=")
    default: object = _SETTINGS.get(name)
    if not separator or not isinstance(default, float | int):
        raise ValueError("is not NAME=VALUE with the name of a setting of gossip")
    if isinstance(default, bool):
        if value.lower() not in {*_YES, *_NO}:
            raise ValueError("must be yes or no")
        return name, value.lower() in _YES
    try:
        return name, int(value) if isinstance(default, int) else float(value)
    except ValueError:
        raise ValueError(f"must be {'an integer' if isinstance(default, int) else 'a number'}") from None
