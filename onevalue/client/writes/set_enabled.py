"""`set_enabled`, for all clients and without I/O: what `onevalue flag NAME on` and `off` do.

Each client supplies a `Target`. Its methods return iterables for `yield from`: plans (client/plans.py), or Deferreds.
"""

from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import suppress
from typing import Any, Protocol, TypeAlias, TypeVar

from onevalue.client.node_choice.policy import NodeChoice, starting_with
from onevalue.client.node_choice.search import Need, Read
from onevalue.client.plans import Plan, Request
from onevalue.client.responses import Document, Reading, Response, document_of, reading
from onevalue.client.writes.failover import Write
from onevalue.client.writes.request import write_request
from onevalue.common.errors import ClientError, ConditionFailedError, InputError, RefusedError, RemoteProtocolError
from onevalue.common.protocol.hand_offs import Reach
from onevalue.common.protocol.limits import WRITE_ATTEMPTS_MAX
from onevalue.document.key_tags import key_tags
from onevalue.document.paths import Path, find, path_text, with_keys
from onevalue.document.values import Value, canonical
from onevalue.flags import switching
from onevalue.flags.flagd.rules import shown_name
from onevalue.store.writing.credit import users_message

_T = TypeVar("_T")
Steps: TypeAlias = Generator[Any, Any, _T]


class Target(Protocol):
    """Where the flag is written. The methods raise the errors of `Nodes.get` and `Nodes.patch`."""

    def read(self) -> Steps[Reading]:
        """Return the replicated state."""

    def overrides(self) -> Steps[Sequence[Document]]:
        """Return the pending overrides, as in /v1/status."""

    def patch(self, patch: Value, base: Reading, depends_on: Sequence[Path]) -> Steps[Reading]:
        """Write a merge patch, unless one of these keys has changed since `base`."""


def check_arguments(name: object, enabled: object) -> None:
    if not isinstance(name, str):
        raise TypeError(f"name must be a string, not {type(name).__name__}")
    if not isinstance(enabled, bool):  # the string "false" would count as true
        raise TypeError(f"enabled must be True or False, not {type(enabled).__name__}")


def set_enabled(target: Target, name: str, *, enabled: bool) -> Steps[Reading]:
    """Plan and write the switch. If the plan depends on rules that someone changes meanwhile, plan again."""
    for _ in range(WRITE_ATTEMPTS_MAX - 1):
        with suppress(ConditionFailedError):
            return (yield from _attempt(target, name, enabled=enabled, is_conditional=True))
    # A busy cluster must not block a kill switch.
    return (yield from _attempt(target, name, enabled=enabled, is_conditional=enabled))


def _attempt(target: Target, name: str, *, enabled: bool, is_conditional: bool) -> Steps[Reading]:
    before = yield from target.read()
    try:
        served, *hidden = _keys_of(name, before.value)
        patches = _patches(before, served, hidden, enabled=enabled)
        yield from _protect_overrides(target, before, patches)
    except InputError as error:
        raise RefusedError(f"{error}. Nothing was written") from None

    def write(paths: Sequence[Path]) -> Steps[Reading]:
        depends_on = [path for path in paths if is_conditional and switching.depends_on_rules(patches[path])]
        return target.patch(with_keys({}, [(path, patches[path]) for path in paths]), before, depends_on)

    written = yield from _write_within_scope(write, [*patches])
    for path in patches.keys() - {served}:
        if why := switching.why_still_on(written.value, path):
            raise ClientError(f"{path_text(path)} is off, but {why}", document=written.document)
    return written


def _keys_of(name: str, document: Value) -> list[Path]:
    keys = switching.keys_named(document, name.removeprefix(".")) or switching.keys_named(document, name)
    if not keys:
        raise InputError(f"there is no flag {shown_name(name)}")
    return keys


def _patches(before: Reading, served: Path, hidden: Sequence[Path], *, enabled: bool) -> dict[Path, Value]:
    """Off covers the hidden keys too, so that the flag stays off when someone removes the key that hides them."""
    patches = {}
    errors = []
    for path in [served] if enabled else [served, *hidden]:
        try:
            patches[path] = switching.switch_patch(before.value, before.state.newest, path, on=enabled)
        except InputError as error:
            errors.append(error)
    if not patches:
        raise errors[0]
    return patches


def _protect_overrides(target: Target, before: Reading, patches: Mapping[Path, Value]) -> Steps[None]:
    plain = [path for path in patches if isinstance(find(before.value, path), bool)]
    if not plain:
        return
    with suppress(ClientError, RemoteProtocolError):  # a kill switch must not depend on this check
        overrides = yield from target.overrides()
        for path in plain:
            switching.require_no_hidden_object(path, overrides)


def _write_within_scope(write: Callable[[Sequence[Path]], Steps[Reading]], paths: Sequence[Path]) -> Steps[Reading]:
    """Write all keys at once. If the token may not, write the first key that it may."""
    choices = [paths]
    if len(paths) > 1:
        choices += [[path] for path in paths]
    for choice in choices[:-1]:
        try:
            return (yield from write(choice))
        except RefusedError as error:
            if error.status != 403:
                raise
    return (yield from write(choices[-1]))


class NodesTarget:
    """The `Target` of the HTTP clients. All requests go to one node, unless it fails.

    Attributes:
        urls: in the order for the client's next request.
    """

    def __init__(
        self, choice: NodeChoice, urls: Sequence[str], timeout_s: float, author: str | None, message: str | None
    ) -> None:
        self.urls = urls
        self._choice = choice
        self._timeout_s = timeout_s
        self._author = author
        self._message = users_message(message)

    def read(self) -> Plan[Reading]:
        choosing = self._choice.read_for_switch(self.urls, self._read_of("/v1/value"))
        return reading((yield from self._follow(choosing)))

    def overrides(self) -> Plan[Sequence[Document]]:
        status = yield from self._follow(self._choice.read(self.urls, self._read_of("/v1/status")))
        return document_of(status).get("temporary") or ()

    def patch(self, patch: Value, base: Reading, depends_on: Sequence[Path]) -> Plan[Reading]:
        request = write_request(
            "PATCH",
            canonical(patch),
            if_match=base.tag if depends_on else None,
            if_keys=key_tags(base.value, depends_on),
            author=self._author,
            message=self._message,
            reach=Reach.ALL,
        )
        writing = self._choice.write_patiently(self.urls, Write(request), self._timeout_s)
        return reading((yield from self._follow(writing)))

    def _read_of(self, path: str) -> Read:
        return Read(Request("GET", path), self._timeout_s, Need.WRITE)

    def _follow(self, plan: Plan[Response]) -> Plan[Response]:
        response = yield from plan
        self.urls = starting_with(response.url, self.urls)
        return response
