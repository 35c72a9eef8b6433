"""The other members as peers: how to call them (`Contacts`), and the state that each of them holds (`PeerStates`).

Nodes call each other by HTTP. A member with the tag `ov-calls` takes calls at its port of gossip, so that one port is
enough between hosts. Older nodes, and nodes beside a Serf agent, take them where programs read the value: their tag
`http` has scheme and port, `http:8080` say, or `-` if others cannot reach it. The host is the member's address.

A member without the tag `http` is either a Serf agent or a node of the original program on port 8080. The member list
does not say which, so the node tries such a member once a minute until it answers as the original program does. With
`SpreadSettings.encrypted`, every member without the tag is a Serf agent and gets no calls.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from onevalue.common.members import CALLS_TAG, HTTP_TAG, Member
from onevalue.common.types import HTTP_PORT_DEFAULT, Rng, port_number
from onevalue.gossip.settings import SpreadSettings
from onevalue.store.state import State, generation_of

PLAIN_TRIALS_PER_ROUND = 1
"""Members without the tag that one round tries. They come on top of the round's picks, so that Serf agents, which never
answer, do not take the places of nodes that do.
"""


class Contact(NamedTuple):
    """Where a member takes calls.

    `original` is True for a member without the tag `http`: it gets the original program's form of `/notify`. `sealed`
    is True at the port of gossip, where the envelope of gossip is around each body. This is a tuple because thousands
    are made in one turn of the reactor, and tuples are cheap.
    """

    name: str
    host: str
    port: int
    scheme: str
    original: bool
    sealed: bool = False

    @property
    def url(self) -> str:
        """Scheme, host and port. An IPv6 address has brackets."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{self.scheme}://{host}:{self.port}"


def contact_of(member: Member, *, encrypted: bool = False) -> Contact | None:
    """Return how to call a member; None if there is no way.

    Args:
        member: another one.
        encrypted: see SpreadSettings.
    """
    programs = programs_contact(member)
    if CALLS_TAG not in member.tags or (programs is not None and programs.scheme == "https" and not encrypted):
        return programs
    return Contact(member.name, member.address, member.port, "http", original=False, sealed=True)


def programs_contact(member: Member) -> Contact | None:
    """Return where a member serves programs; None if its tag says that others cannot reach that, or is malformed."""
    tag = member.tags.get(HTTP_TAG)
    if tag is None:
        return Contact(member.name, member.address, HTTP_PORT_DEFAULT, "http", original=True)
    scheme, _, text = tag.partition(":")
    port = port_number(text)
    if scheme not in {"http", "https"} or not port:
        return None
    return Contact(member.name, member.address, port, scheme, original=False)


def http_url(member: Member) -> str | None:
    """Return the URL that a member's tag names; None if there is no tag or no URL in it."""
    contact = programs_contact(member)
    return None if contact is None or contact.original else contact.url


class Contacts:
    """The other members that can be called, and which of them are being called now."""

    def __init__(self, name: str, settings: SpreadSettings, rng: Rng) -> None:
        self._name = name
        self._settings = settings
        self._rng = rng
        self._contacts: dict[str, Contact] = {}
        self._own: list[Contact] = []  # contacts with a tag
        self._plain: list[Contact] = []  # contacts without a tag
        self._seen: dict[str, Member] = {}  # members at the last update
        self._known: dict[str, Contact | None] = {}  # their contacts; reused, as most members stay the same
        self._confirmed: dict[str, Contact] = {}  # plain members that have answered as the original program does
        self._next_trial: dict[str, float] = {}  # time to try a plain member again
        self._in_flight: dict[str, Contact] = {}

    def update(self, members: Sequence[Member]) -> None:
        """Take the new list of members, and forget all others."""
        seen, known = self._seen, self._known
        self._known = {
            m.name: known.get(m.name) if seen.get(m.name) is m else self._contact_of(m) if m.is_present else None
            for m in members
            if m.name != self._name
        }
        self._seen = {m.name: m for m in members}
        contacts = [contact for contact in self._known.values() if contact is not None]
        self._own = [contact for contact in contacts if not contact.original]
        self._plain = [contact for contact in contacts if contact.original] if not self._settings.encrypted else []
        self._contacts = {contact.name: contact for contact in (contacts if self._plain else self._own)}
        self._confirmed = {name: c for name, c in self._confirmed.items() if self._contacts.get(name) == c}
        self._next_trial = {name: at for name, at in self._next_trial.items() if name in self._contacts}

    def tagged(self) -> list[Contact]:
        """Return the members that run OneValue."""
        return list(self._own)

    def tagged_named(self, name: str) -> Contact | None:
        """Return the member of this name if it runs OneValue and can be called."""
        contact = self._contacts.get(name)
        return None if contact is None or contact.original else contact

    def any_plain(self) -> bool:
        """Return whether some member may be an original program. Those never answer with their state."""
        return bool(self._plain)

    def own_names(self) -> list[str]:
        """Return the names of the other members that run OneValue, also of those that cannot be called."""
        return [m.name for m in self._seen.values() if m.name != self._name and HTTP_TAG in m.tags and m.is_present]

    def knows(self, name: str) -> bool:
        """Return whether a member of this name can be called."""
        return name in self._contacts

    def reaches_us(self, contact: Contact) -> bool:
        """Return whether this member can call this node, by what our tags say. An old member reads only `http`."""
        own = self._seen.get(self._name)
        return own is None or (contact_of if contact.sealed else programs_contact)(own) is not None

    def needs_http_port(self, name: str) -> bool:
        """Return whether this node and a member can call each other only at their HTTP ports, if at all.

        Those may be closed for good. The port of gossip is open, or they would not have joined.
        """
        contacts = [self._contact_of(self._seen[each]) for each in (self._name, name) if each in self._seen]
        return bool(contacts) and not any(contact and contact.sealed for contact in contacts)

    @property
    def originals(self) -> int:
        """Number of members that answer as the original program does."""
        return len(self._confirmed)

    def pick(self, count: int, now: float, *, originals: bool = True) -> list[Contact]:
        """Return up to `count` random contacts that answer, and a plain member if it is time to try one.

        With `originals` False, return only members that run OneValue.
        """
        confirmed = self._confirmed if originals else {}
        answering = [
            c
            for c in self._contacts.values()
            if (not c.original or c.name in confirmed) and c.name not in self._in_flight
        ]
        due = [c for c in self._plain if self._trial_due(c.name, now)] if originals else []
        picks = self._rng.sample(answering, min(count, len(answering)))
        trials = self._rng.sample(due, min(PLAIN_TRIALS_PER_ROUND, len(due)))
        for contact in trials:
            self._next_trial[contact.name] = now + self._settings.plain_member_retry_s
        return picks + trials

    def confirm_original(self, contact: Contact) -> None:
        """Count this member as an original program, because it answered as one."""
        if self._contacts.get(contact.name) == contact:
            self._confirmed[contact.name] = contact

    def doubt_original(self, contact: Contact) -> None:
        """Count this member as plain again, because it did not answer as the original program does."""
        self._confirmed.pop(contact.name, None)

    def begin(self, contact: Contact) -> None:
        """Mark this member as busy, so that it is not picked until `end`."""
        self._in_flight[contact.name] = contact

    def end(self, contact: Contact) -> None:
        """Mark this member as idle."""
        self._in_flight.pop(contact.name, None)

    def busy(self, contact: Contact) -> bool:
        """Return whether an exchange with this member is under way."""
        return contact.name in self._in_flight

    def _contact_of(self, member: Member) -> Contact | None:
        return contact_of(member, encrypted=self._settings.encrypted)

    def _trial_due(self, name: str, now: float) -> bool:
        return name not in self._confirmed and name not in self._in_flight and now >= self._next_trial.get(name, now)


class PeerStates:
    """What each member holds, so that a large value is sent only to members that need it.

    For each member there are two tags: of the state that it last named, and of the state that this node had announced
    to it by then.
    """

    def __init__(self) -> None:
        self._answers: dict[str, tuple[str, str]] = {}

    def answered(self, name: str, tag: str, our_tag: str) -> None:
        """Note that a member holds the state `tag`, and knows that this node held the state `our_tag`."""
        self._answers[name] = (tag, our_tag)

    def keep(self, names: Iterable[str]) -> None:
        """Forget all members but these."""
        self._answers = {name: self._answers[name] for name in names if name in self._answers}

    def has(self, name: str, current: State) -> bool:
        """Return whether the member named the state that this node holds now."""
        return self._answers.get(name, ("", ""))[0] == current.tag

    def lacks(self, name: str, current: State) -> bool:
        """Return True if the member still named an older state after this node had announced its present one.

        To announce the state again is no use then: the member must fetch the whole state, or be sent it.
        """
        tag, our_tag = self._answers.get(name, ("", ""))
        return our_tag == current.tag != tag and generation_of(tag) <= current.generation

    def holds(self, name: str, current: State) -> bool | None:
        """Return True for `has`, False for `lacks`, and None if neither is known."""
        if self.has(name, current):
            return True
        return False if self.lacks(name, current) else None
