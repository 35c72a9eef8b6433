"""The exception hierarchy of OneValue. Each class documents when it is raised."""

from collections.abc import Mapping, Sequence
from typing import Any


class OneValueError(Exception):
    """Base of all errors that this package raises on purpose."""


class ConfigError(OneValueError):
    """An option, variable or file is invalid. The message names it and says what to do."""


class OptionError(ConfigError):
    """A node's `option`, such as `--bind`, is invalid."""

    def __init__(self, option: str, problem: str) -> None:
        super().__init__(f"{option}: {problem}")
        self.option = option
        self.problem = problem


class InputError(OneValueError):
    """A person has asked for a change that is mistyped, or that the key cannot take. Nothing was written."""


class PatchError(OneValueError):
    """A merge patch does not fit the current value, although no condition has failed. Nothing was written."""


class JournalError(OneValueError):
    """The journal cannot be opened, read or written. The message names the file, which is unchanged.

    Attributes:
        in_doubt: the disk failed or hung during a commit, so the transaction may reappear after a crash.
    """

    def __init__(self, message: str | None, *, in_doubt: bool = False) -> None:
        super().__init__(message)
        self.in_doubt = in_doubt


class RemoteProtocolError(OneValueError):
    """A peer or client sent invalid data. No state has changed."""


class TooLargeError(RemoteProtocolError):
    """A value is too large. The message states the limit."""


class NoJsonError(RemoteProtocolError):
    """The input is not valid JSON, or is JSON that nodes reject.

    Attributes:
        line: the line number of the error; None if the input has only one line.
    """

    def __init__(self, what: str, line: int | None = None, excerpt: str = "") -> None:
        super().__init__(f"not JSON: {what}" if line is None else f"not JSON: line {line}: {what}")
        self.what = what
        self.line = line
        self.excerpt = excerpt

    def in_file(self, name: str) -> str:
        """Return the error message prefixed with a file name, such as `flags.json, line 4: trailing comma`."""
        where = name if self.line is None else f"{name}, line {self.line}"
        return f"{where}: {self.what}" + (f"\n{self.excerpt}" if self.excerpt else "")


class MislabelledError(RemoteProtocolError):
    """A packet or stream has another cluster's gossip label, or has none although this cluster uses one."""


class UndecipherableError(RemoteProtocolError):
    """None of our keys decrypts the message or verifies its signature, or the signature is missing."""


class KeyChangeError(OneValueError):
    """A keyring change was rejected, and the keyring is unchanged. The message contains no key."""


class AgentError(OneValueError):
    """A Serf agent rejected a request. The message is the agent's."""

    def __init__(self, message: str, reply: Any = None) -> None:
        super().__init__(message)
        self.reply = reply


class LocalProtocolError(OneValueError):
    """A call to the core violated its contract. No state has changed."""


class BusyError(LocalProtocolError):
    """Too many requests are in progress. This one has not started; retry later."""


class AwayError(BusyError):
    """The Serf agent is not connected. The request had no effect, unless only its response was lost."""

    def __init__(self, reason: str = "", prefix: str = "") -> None:
        super().__init__(prefix + reason)
        self.reason = reason


class WriteRefusedError(OneValueError):
    """A local write was rejected. No node will ever see it, except in the case of the subclass InDoubtError."""


class NotReadyError(WriteRefusedError):
    """The node accepts no writes at the moment, as during its initial sync or while it stops."""

    def __init__(self, message: str, retry_after_s: float) -> None:
        super().__init__(message)
        self.retry_after_s = retry_after_s


class ConflictError(WriteRefusedError):
    """The condition of a write (If-Match) failed."""


class ForbiddenError(WriteRefusedError):
    """The client may not make this write, even with force. For a token, the message names the key and the scope."""


class SchemaError(WriteRefusedError):
    """The value violates this node's `--schema`, or breaks a feature flag. `reason` says where, and why."""

    def __init__(self, reason: str, *, may_force: bool = True) -> None:
        super().__init__(f"{reason}. To write it anyway, add --force" if may_force else reason)
        self.reason = reason


class BlindWriteError(WriteRefusedError):
    """A write without a condition would remove keys that it does not name, or revive a flag. `reason` says which."""

    def __init__(self, reason: str) -> None:
        remedy = "send If-Match with the tag that you have read, or else `*`. For `onevalue set`, add --yes"
        super().__init__(f"{reason}. To write it on purpose, {remedy}")
        self.reason = reason


class NotDurableError(WriteRefusedError):
    """The journal could not store the write. No reader and no other node has seen it."""


class InDoubtError(WriteRefusedError):
    """The disk or a majority of voters did not respond during a write, which may still take effect.

    Args:
        why: the cause, as a sentence without a final period.
    """

    def __init__(self, why: str) -> None:
        super().__init__(
            f"{why}. The outcome of this write is unknown: it may still take effect. Read the value before you retry"
        )


class ExhaustedError(WriteRefusedError):
    """The value's generation (its version counter) has reached its maximum, so no further write is possible."""


class ClientError(OneValueError):
    """A request of the Python client failed.

    Attributes:
        status: the HTTP status; None if no single response decided the outcome.
        document: the node's problem document (RFC 9457), with `current`, `winner` or `written`; may be empty.
    """

    def __init__(self, message: str, status: int | None = None, document: Mapping[str, Any] | None = None) -> None:
        super().__init__(message)
        self.status = status
        self.document = document or {}


class UnreachableError(ClientError):
    """No node was reachable or available. Nothing was written.

    Attributes:
        failures: for each node that was tried, the status of its response, or else why there was none.
    """

    def __init__(
        self,
        message: str,
        status: int | None = None,
        document: Mapping[str, Any] | None = None,
        *,
        failures: Sequence[int | str] = (),
    ) -> None:
        super().__init__(message, status, document)
        self.failures = failures


class InvalidResponseError(ClientError, RemoteProtocolError):
    """The response is not that of a node, such as a proxy's login page. A write may or may not have succeeded."""


class RefusedError(ClientError):
    """A node rejected the request, and a retry would fail too. Nothing was written."""


class ConditionFailedError(ClientError):
    """The write's condition does not match the state in `document["current"]`. Nothing was written."""


class OvertakenError(ClientError):
    """The value was written, but another write of the same generation (`document["winner"]`) won on all nodes."""


class UnconfirmedError(ClientError):
    """The value was written, but too few members acknowledged it in time (`document["acks"]`)."""


class OutcomeOpenError(ClientError):
    """The connection was lost after the write was sent. Read the value to find out whether it succeeded.

    If there is a `document["written"]`, the write succeeded, but may be on fewer members than requested.
    """


class UnfitValueError(ClientError):
    """The value cannot be stored as JSON, or would be different when read back. Nothing was sent."""


def check_setting(settings: object, name: str, is_valid: bool, requirement: str) -> None:
    """Raise a ConfigError that names a field of `settings` and its value, unless that value is valid."""
    if not is_valid:
        raise ConfigError(f"{name} must be {requirement}, not {getattr(settings, name)!r}")
