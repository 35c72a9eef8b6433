"""The exchanges with other members: those that are to begin, and those under way. Each member has one at a time."""

from dataclasses import replace

from onevalue.replication.peers import Contact, Contacts
from onevalue.replication.sync_messages import Exchange
from onevalue.store.state import State
from onevalue.store.store import Source


class PendingExchanges:
    """The exchanges of one node, with the members that `contacts` knows.

    Attributes:
        begun: number of exchanges since the start.
    """

    def __init__(self, contacts: Contacts) -> None:
        self.begun = 0
        self._contacts = contacts
        self._wanted: list[Exchange] = []
        self._questions: dict[str, None] = {}  # names of the members that are asked while this node learns

    @property
    def questions(self) -> int:
        """Number of members that are being asked."""
        return len(self._questions)

    def idle(self) -> list[Contact]:
        """Return the members that run OneValue and have no exchange."""
        return [contact for contact in self._contacts.tagged() if not self._contacts.busy(contact)]

    def want(self, contact: Contact, source: Source, *, confirm: bool = False) -> None:
        """Begin an exchange with this member, unless one is under way."""
        if not self._contacts.busy(contact):
            self._contacts.begin(contact)
            self._wanted.append(Exchange(contact, source, confirm))

    def ask(self, contact: Contact) -> None:
        """Do so to learn the value."""
        self.want(contact, Source.JOIN)
        self._questions[contact.name] = None

    def end(self, exchange: Exchange) -> None:
        """Note that an exchange is over."""
        self._contacts.end(exchange.contact)
        self._questions.pop(exchange.contact.name, None)

    def take_wanted(self, current: State) -> list[Exchange]:
        """Return the exchanges to start now, for a node that holds this state."""
        wanted, self._wanted = self._wanted, []
        if not current.is_integer:  # an original program takes integers only
            for exchange in wanted:
                if exchange.contact.original:
                    self.end(exchange)
            wanted = [exchange for exchange in wanted if not exchange.contact.original]
        self.begun += len(wanted)
        return [replace(exchange, our_tag=current.tag) for exchange in wanted]
