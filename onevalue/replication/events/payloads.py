"""Encode and decode the payload of a value event.

An event carries the value if that fits, else a patch (incoming_patches.py), else only the tag
(replication/anti_entropy/fetching.py). Those limits are Serf's, and protect its gossip. A direct copy has a packet to
itself, so it can carry a longer patch as an *attachment* to the tag. A member that misses or ignores the attachment
fetches the state.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from onevalue.common.errors import RemoteProtocolError
from onevalue.common.membership.members import OTHER_CLUSTER
from onevalue.common.types import Generation
from onevalue.document.values import VALUE_DEPTH_MAX, Value, canonical, is_deeper, object_text
from onevalue.replication.delta_bases import DeltaBase, basis_fields, basis_from_json
from onevalue.replication.events.incoming_patches import Patched
from onevalue.replication.sync_messages import load_json
from onevalue.replication.trust.cluster_name import ClusterName
from onevalue.store.state import ORIGIN_LENGTH_MAX, State, generation_of, is_text, state_from_json

EVENT_SIZE_MAX = 512
"""The largest payload that is accepted, in bytes: Serf's UserEventSizeLimit.

The newest value event comes first in a packet, and must leave room for other gossip.
"""

OWN_EVENT_SIZE_MAX = 448
"""The largest payload that this node creates. With name, time and envelope, the event has at most 512 bytes.

A larger state is announced by a patch, or only by its tag.
"""

ATTACHMENT_SIZE_MAX = 1200
"""The largest attachment, in bytes. With its event, that nearly fills a packet of the default size."""


@dataclass(frozen=True, slots=True)
class Announced:
    """The tag of a state that is too large for an event, and a member that has the state."""

    tag: str
    generation: Generation
    holder: str


@dataclass(frozen=True, slots=True)
class FullState:
    """A state that arrived complete in an event. `basis` determines its causal context, if it has one."""

    state: State
    holder: str
    basis: DeltaBase | None

    @property
    def generation(self) -> Generation:
        return self.state.generation

    @property
    def tag(self) -> str:
        return self.state.tag


@dataclass(frozen=True, slots=True)
class OutgoingPatch:
    """The change from a base to the state of an event.

    Attributes:
        text: the canonical JSON of the patch.
        base_tag: names the base in a strict cluster, which has no `DeltaBase`.
        checksum: the result of `patch_checksum`.
    """

    text: bytes
    base_tag: str
    checksum: str


def encode_event(state: State, sender: str = "", basis: DeltaBase | None = None, *, cluster: str = "") -> bytes:
    """Return the payload of a value event without a patch: the state if it fits, or else its announcement."""
    return fitting_payload(state, sender, basis, None, cluster) or announcement_of_write(state, sender, cluster)


def fitting_payload(
    state: State, sender: str, basis: DeltaBase | None, patch: OutgoingPatch | None, cluster: str
) -> bytes | None:
    """Return the payload of the value event, as JSON so that `serf monitor` and event handlers can read it.

    The payload is the first of these that fits:

    1. The whole state. If necessary the message is omitted; anti-entropy delivers it.
    2. An announcement with a patch. Author and message are always included, because nodes with equal tags never
       exchange a large state.
    3. The whole state without its author, whose name is then missing from the receivers' stamps.

    If the result is None, send the announcement {"tag", "origin", "time"}.
    """
    return _first_within(OWN_EVENT_SIZE_MAX, _payloads(state, sender, basis, patch, cluster))


def fitting_attachment(state: State, basis: DeltaBase | None, patch: OutgoingPatch, cluster: str) -> bytes | None:
    return _first_within(ATTACHMENT_SIZE_MAX, _patch_payloads(state, basis, patch, cluster))


def _first_within(size_max: int, payloads: Iterator[bytes]) -> bytes | None:
    return next((payload for payload in payloads if len(payload) <= size_max), None)


def announcement_of_write(state: State, sender: str, cluster: str) -> bytes:
    return announcement(state, sender if state.is_merged else state.origin, cluster)


def announcement(state: State, holder: str, cluster: str) -> bytes:
    named: dict[str, Value] = {"cluster": cluster} if cluster else {}
    return canonical({"tag": state.tag, "origin": holder, "time": state.time, **named})


def _payloads(
    state: State, sender: str, basis: DeltaBase | None, patch: OutgoingPatch | None, cluster: str
) -> Iterator[bytes]:
    """Yield the possible forms of `fitting_payload`, best first."""
    source = {"from": canonical(sender)} if state.is_merged else {}

    def whole(shorter: State) -> Iterator[bytes]:
        if len(state.text) > OWN_EVENT_SIZE_MAX:
            return
        fields = shorter.json_fields | source | _cluster_field(cluster)
        if basis is None:
            yield object_text(fields)
            return
        yield object_text(fields | basis_fields(basis))
        if basis.intent.also or basis.intent.named or basis.intent.keeps:
            yield object_text(fields | basis_fields(basis.bare))

    yield from whole(state)
    yield from whole(state.changed(message=""))
    if patch is not None:
        yield from _patch_payloads(state, basis, patch, cluster)
    yield from whole(state.changed(message="", author=""))


def _patch_payloads(state: State, basis: DeltaBase | None, patch: OutgoingPatch, cluster: str) -> Iterator[bytes]:
    """Yield an announcement with a patch, first with its checksum; nothing if receivers could not apply the patch."""
    has_base = state.is_strict or (basis is not None and basis.on and not state.is_merged)
    if not has_base or is_deeper(patch.text, VALUE_DEPTH_MAX):
        return
    facts = {name: text for name, text in state.json_fields.items() if name not in {"value", "generation"}}
    base = {"after": canonical(patch.base_tag)} if basis is None else basis_fields(basis)
    fields = facts | base | _cluster_field(cluster) | {"tag": canonical(state.tag), "patch": patch.text}
    if patch.checksum:
        yield object_text(fields | {"sum": canonical(patch.checksum)})
    yield object_text(fields)


def _cluster_field(cluster: str) -> dict[str, bytes]:
    return {"cluster": canonical(cluster)} if cluster else {}


def decode_event(
    payload: bytes, cluster: ClusterName | None = None, attachment: bytes = b""
) -> FullState | Patched | Announced:
    """Return the state that a value event carries or announces. An attachment takes the place of the payload.

    Raises:
        RemoteProtocolError: the event is too long, is malformed, or belongs to another cluster.
    """
    if len(payload) > EVENT_SIZE_MAX:
        raise RemoteProtocolError(
            f"a value event may have at most {EVENT_SIZE_MAX} bytes of payload, not {len(payload)}"
        )
    obj = load_json(attachment or payload, "a value event", ATTACHMENT_SIZE_MAX)
    update = _decode_fields(obj)
    token = obj.get("cluster", "") if isinstance(obj, dict) else ""
    if cluster is not None and not (is_text(token, EVENT_SIZE_MAX) and cluster.accepts_event(update.holder, token)):
        raise RemoteProtocolError(f"the value event {OTHER_CLUSTER}")
    return update


def _decode_fields(obj: Value) -> FullState | Patched | Announced:
    if not isinstance(obj, dict) or "value" in obj or "tag" not in obj:
        state = state_from_json(obj)
        fields = obj if isinstance(obj, dict) else {}
        return FullState(state, _holder(fields.get("from", state.origin)), basis_from_json(fields))
    if "patch" in obj and (patched := _decode_patched(obj)) is not None:
        return patched
    tag = obj["tag"]
    return Announced(str(tag), generation_of(tag), _holder(obj.get("origin", "")))


def _decode_patched(obj: dict[str, Value]) -> Patched | None:
    """Return the patch in an announcement; None if it is unusable, so that the state has to be fetched."""
    try:
        header = state_from_json({**obj, "generation": generation_of(obj["tag"]), "value": None})
        basis = None if header.is_strict else basis_from_json(obj)
    except RemoteProtocolError:
        return None
    if (basis is None and not header.is_strict) or is_deeper(canonical(obj["patch"]), VALUE_DEPTH_MAX):
        return None
    return Patched(
        str(obj["tag"]), header, obj["patch"], basis, after=str(obj.get("after", "")), checksum=str(obj.get("sum", ""))
    )


def _holder(obj: object) -> str:
    if not is_text(obj, ORIGIN_LENGTH_MAX):
        raise RemoteProtocolError(f"origin must be a string of at most {ORIGIN_LENGTH_MAX} characters")
    return obj
