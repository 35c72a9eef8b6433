"""Evaluate the flags that `browser_flags` lists, and tag the results so that an unchanged poll evaluates nothing.

A result is a function of the release, the flags' digests and the request's body, so a hash of those is its ETag. The
digests cover private lists of users. The hash is therefore keyed, or a visitor could test guesses of a list offline.
"""

import hashlib
import json
import secrets
from collections.abc import Generator
from typing import NamedTuple

from openfeature.exception import FlagNotFoundError, OpenFeatureError

from onevalue.features.flagd_and_ofrep.evaluation import Flag, Response, error_response
from onevalue.features.flagd_and_ofrep.ofrep.routes import content_tag, evaluate_request
from onevalue.flags.browser_flags import served_flags
from onevalue.flags.export.exported_document import export
from onevalue.flags.export.exported_flag import ExportedFlag
from onevalue.flags.flagd.rules import may_read_time
from onevalue.gossip.wire.encryption import Envelope, Keyring
from onevalue.store.state import State
from onevalue.store.store import Store
from onevalue.web.requests import includes

PURPOSE = b"onevalue ofrep etag"  # separates the key of ETags from any other use of the cluster's key
TAG_SIZE = 12
_OK = 200


class Reply(NamedTuple):
    status: int
    text: bytes = b""
    tag: str = ""


class ListedFlag(Flag):
    """A flag whose responses have no metadata, and no name of a variant: that can be an exception's or a customer's."""

    def __init__(self, exported: ExportedFlag) -> None:
        super().__init__(exported, {})
        self.digest = exported.digest
        self.reads_time = self.is_timed and may_read_time(exported.definition["targeting"])

    def _labels(self, _variant: str, /) -> dict[str, object]:
        return {"variant": ""}


class _Snapshot:
    """The listed flags of one state."""

    def __init__(self, flags: dict[str, ListedFlag], version: str) -> None:
        self.flags = flags
        self.static_texts = [flag.static[1] for flag in flags.values() if flag.static]
        self.targeted = [flag for flag in flags.values() if not flag.static]
        self.reads_time = any(flag.reads_time for flag in self.targeted)
        digests = [flag.digest for flag in flags.values()]
        self.digest = hashlib.sha256(" ".join([version, *digests]).encode()).digest()


class ListedFlags:
    """The listed flags of the value outside any rollout. Run the generators one at a time; they yield to pause."""

    def __init__(self, store: Store, envelope: Envelope, version: str) -> None:
        self._store = store
        self._envelope = envelope
        self._version = version
        self._keyring: Keyring | None = None
        self._key = secrets.token_bytes()  # for a cluster without a key, whose nodes then have different ETags
        self._state: State | None = None
        self._snapshot = _Snapshot({}, version)
        self._prepared: dict[str, ListedFlag] = {}  # keeps the work of a request that was cancelled

    @property
    def may_be_lost(self) -> bool:
        """Whether this node may have lost its disk. Its empty list of flags would make each tab drop its own."""
        state = self._store.current
        return not state.count and not served_flags(export(state.value))

    def not_modified(self, body: bytes, held_tags: list[str] | None) -> Reply | None:
        """Return 304 if it takes no evaluation to see that a browser's flags are current."""
        if self._state is not self._store.current:
            return None
        tag = self._input_tag(body)
        return Reply(304, tag=tag) if includes(held_tags, tag) else None

    def evaluate_all(self, body: bytes, held_tags: list[str] | None) -> Generator[None, None, Reply]:
        snapshot = yield from self._update()
        if reply := self.not_modified(body, held_tags):
            return reply
        responses: dict[Flag, Response] = {}
        try:
            for batch in evaluate_request(snapshot.targeted, body):
                responses |= batch
                yield
        except OpenFeatureError as error:
            return _error_reply(error)
        texts = snapshot.static_texts.copy()
        is_repeatable = not snapshot.reads_time
        for flag in snapshot.targeted:
            status, text = responses[flag]
            if status != _OK:
                text = _without_details(text)
                is_repeatable = False  # the rule may only have run out of time
            texts.append(text)
        text = b'{"flags": [%b]}' % b", ".join(texts)
        tag = self._input_tag(body) if is_repeatable else content_tag(text)
        return Reply(304, tag=tag) if includes(held_tags, tag) else Reply(_OK, text, tag)

    def evaluate(self, name: str, body: bytes) -> Generator[None, None, Reply]:
        snapshot = yield from self._update()
        flag = snapshot.flags.get(name)
        if flag is None:
            return _error_reply(FlagNotFoundError(), name)
        try:
            *_, last_batch = evaluate_request([flag], body)
        except OpenFeatureError as error:
            return _error_reply(error, name)
        status, text = last_batch[flag]
        return Reply(status, text if status == _OK else _without_details(text))

    def _update(self) -> Generator[None, None, _Snapshot]:
        state = self._store.current
        if state is self._state:
            return self._snapshot
        served = served_flags(export(state.value))
        self._prepared = {name: flag for name, flag in self._prepared.items() if flag.exported is served.get(name)}
        for name, exported in served.items():
            if name not in self._prepared:
                self._prepared[name] = ListedFlag(exported)
                yield
        self._snapshot = _Snapshot({name: self._prepared[name] for name in served}, self._version)
        self._state = state
        return self._snapshot

    def _input_tag(self, body: bytes) -> str:
        keyring = self._envelope.keyring
        if keyring is not None and keyring is not self._keyring:
            self._keyring = keyring
            self._key = keyring.derived(PURPOSE)[0]
        return hashlib.blake2b(self._snapshot.digest + body, digest_size=TAG_SIZE, key=self._key).hexdigest()


def _error_reply(error: OpenFeatureError, name: str | None = None) -> Reply:
    status, text = error_response(error, name)
    return Reply(status, _without_details(text))


def _without_details(error_text: bytes) -> bytes:
    """The details of an error can quote a rule."""
    fields = json.loads(error_text)
    del fields["errorDetails"]
    return json.dumps(fields).encode()
