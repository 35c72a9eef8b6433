"""Judge the beginning of a new stream, before the program takes anything from it. This does no I/O.

Status 200 proves little: the server may be no node, or a node of another cluster, or a gateway may hold back the body.
"""

from onevalue.client.node_choice.cluster_names import ClusterNames
from onevalue.client.responses import decode
from onevalue.client.streams.sse import EVENT_SIZE_MAX, EventParser, ServerSentEvent
from onevalue.common.errors import InvalidResponseError

DELIVERY_SIZE_MAX = 2 * EVENT_SIZE_MAX  # a state and its cursor
FIRST_EVENT_TIME_MAX_S = 10.0
HELD_BACK = "the response has begun, but no event has arrived; a proxy may be buffering it"


class Delivery:
    """Collects the beginning of a stream, until it has shown its cluster's name, or that it has none.

    Args:
        needs_state: whether to wait for a whole state too. A first attempt does not: the next one would begin while a
            large document is still arriving, and slow it down.
    """

    def __init__(self, url: str, names: ClusterNames, *, needs_state: bool) -> None:
        self.data = bytearray()
        self._url = url
        self._names = names
        self._parser = EventParser()
        self._is_admitted = False
        self._awaits_state = needs_state

    @property
    def is_complete(self) -> bool:
        return self._is_admitted and not self._awaits_state

    def receive(self, data: bytes) -> None:
        """Raise RemoteProtocolError if the stream is invalid, or comes from another cluster."""
        self.data += data
        if len(self.data) > DELIVERY_SIZE_MAX:
            raise InvalidResponseError(f"the stream has no state in its first {DELIVERY_SIZE_MAX} bytes")
        for event in self._parser.receive(data):
            if not self._is_admitted and event.kind != "rebuilt":  # only that event precedes `cursors`
                self._admit(_cluster_name_in(event))
            if event.kind == "cursor":
                self._awaits_state = False

    def ending(self) -> Exception:
        """Return the error for a body that has ended before it was complete."""
        if self.data and not self._is_admitted:
            return InvalidResponseError("the response is not an event stream; the server may not be a OneValue node")
        return ConnectionError("the connection was closed")

    def _admit(self, cluster_name: str) -> None:
        self._names.note(self._url, cluster_name)
        require_own_cluster(self._names, self._url)
        self._is_admitted = True


def require_own_cluster(names: ClusterNames, url: str) -> None:
    """Raise RemoteProtocolError if the client must skip this URL."""
    names.warn_of_foreign()
    if names.is_foreign(url):
        raise InvalidResponseError(names.reason(url))


def _cluster_name_in(event: ServerSentEvent) -> str:
    if event.kind != "cursors":
        return ""
    match decode(event.data):
        case {"cluster_name": str(name)}:
            return name
        case _:
            return ""
