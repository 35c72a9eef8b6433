"""Serf instances, alone or on the in-memory network, with helpers to feed them messages and collect their events."""

import random
from collections.abc import Mapping, Sequence
from dataclasses import replace

from onevalue.common.membership.members import Status
from onevalue.common.types import Address, Incarnation, LamportTime
from onevalue.gossip.serf.core import Serf
from onevalue.gossip.serf.events import SerfEvent
from onevalue.gossip.serf.lamport import Clocks
from onevalue.gossip.serf.members import SerfMember
from onevalue.gossip.settings import LAN, SerfSettings, SwimSettings
from onevalue.gossip.wire.encryption import Envelope
from onevalue.gossip.wire.memberlist_messages import Alive, User
from onevalue.gossip.wire.packets import encode_message, encode_packet
from onevalue.gossip.wire.serf_messages import SerfMessage, encode_serf, encode_tags
from tests.support.gossip.swim_net import PORT, VSN, Net

UNKNOWN_ADDRESS: Address = ("10.0.9.9", PORT)


def time_of(number: int) -> LamportTime:
    return LamportTime(number)


def make_serf(  # noqa: PLR0913  # one per setting of a Serf
    index: int,
    *,
    seed: int = 1,
    name: str | None = None,
    tags: Mapping[str, str] | None = None,
    settings: SerfSettings | None = None,
    swim_settings: SwimSettings = LAN,
    clocks: Clocks | None = None,
    held_events: Sequence[str] = (),
    envelope: Envelope | None = None,
    lost: Sequence[SerfMember] = (),
) -> Serf:
    return Serf(
        name=name or f"n{index}",
        addr=bytes([10, 0, 0, index]),
        port=PORT,
        tags={"index": str(index)} if tags is None else tags,
        swim_settings=swim_settings,
        settings=settings or SerfSettings(),
        rng=random.Random(f"{seed} {index}"),
        clocks=clocks,
        held_events=held_events,
        envelope=envelope,
        lost=lost,
    )


def member(serf: Serf, name: str) -> SerfMember | None:
    return next((each for each in serf.members() if each.name == name), None)


def receive_alive(serf: Serf, name: str, index: int, now: float = 0.0, *, incarnation: int = 1) -> None:
    """Deliver an alive message for a member at 10.0.0.`index`."""
    meta = encode_tags({"index": str(index)})
    alive = Alive(Incarnation(incarnation), name, bytes([10, 0, 0, index]), PORT, meta, VSN)
    serf.receive_datagram(encode_packet([encode_message(alive)], compress=False, crc=False), UNKNOWN_ADDRESS, now)


def deliver(serf: Serf, message: SerfMessage | bytes, now: float = 0.0) -> bytes:
    raw = message if isinstance(message, bytes) else encode_serf(message)
    serf.receive_datagram(encode_packet([encode_message(User(raw))], compress=False, crc=False), UNKNOWN_ADDRESS, now)
    return raw


def emitted(serf: Serf) -> list[SerfEvent]:
    found: list[SerfEvent] = []
    while (event := serf.next_event()) is not None:
        found.append(event)
    return found


class SerfNet(Net):
    """A network of Serfs, named n1, n2 and so on, at 10.0.0.1, 10.0.0.2 and so on."""

    def __init__(
        self,
        size: int,
        *,
        settings: SerfSettings | None = None,
        swim_settings: SwimSettings = LAN,
        seed: int = 1,
        loss: float = 0.0,
        held_events: Sequence[str] = (),
    ) -> None:
        super().__init__(seed, loss=loss)
        self.serfs: dict[str, Serf] = {}
        self._settings = settings or SerfSettings()
        self._swim_settings = swim_settings
        self._seed = seed
        self._held_events = held_events
        for index in range(1, size + 1):
            self.begin(index)

    @property
    def names(self) -> list[str]:
        return list(self.serfs)

    def begin(
        self,
        index: int,
        clocks: Clocks | None = None,
        envelope: Envelope | None = None,
        lost: Sequence[SerfMember] = (),
    ) -> None:
        """Start this node alone, with only these clocks and lost members restored."""
        serf = make_serf(
            index,
            seed=self._seed,
            settings=self._settings,
            swim_settings=self._swim_settings,
            clocks=clocks,
            held_events=self._held_events,
            envelope=envelope,
            lost=lost,
        )
        self.serfs[serf.name] = serf
        self.add(serf.name, serf, (f"10.0.0.{index}", PORT), envelope)

    def join(self, name: str, other: str) -> None:
        self.call(name, lambda _, now: self.serfs[name].join(self.nodes[other].address, now))

    def join_all(self) -> None:
        for name in self.names[1:]:
            self.join(name, "n1")
        assert self.run_until(lambda: self.all_see(Status.ALIVE, self.names), 40.0), "all find each other"

    def move(self, name: str, address: Address) -> None:
        self.readdress(name, address)
        self.announce_address(name, address)

    def announce_address(self, name: str, address: Address) -> None:
        """Notify a node of a new address, whether or not it has really moved."""
        self.call(name, lambda _, now: self.serfs[name].move(address, {"http": "http:8080"}, now))

    def all_list(self, name: str, address: Address) -> bool:
        seen = [member(self.serfs[node.name], name) for node in self.nodes.values() if node.up]
        return all(m is not None and (m.status, m.gossip_address) == (Status.ALIVE, address) for m in seen)

    def status(self, at: str, name: str) -> Status | None:
        known = member(self.serfs[at], name)
        return None if known is None else known.status

    def all_see(self, status: Status, names: Sequence[str]) -> bool:
        return all(self.status(node.name, name) is status for node in self.nodes.values() if node.up for name in names)

    def emitted[Event: SerfEvent](self, at: str, kind: type[Event]) -> list[Event]:
        return [event for event in self.nodes[at].events if isinstance(event, kind)]

    def clear_events(self) -> None:
        for node in self.nodes.values():
            node.events.clear()


def quick(settings: SwimSettings = LAN) -> SwimSettings:
    """Return settings that reap dead members quickly."""
    return replace(settings, gossip_to_the_dead_s=5.0)
