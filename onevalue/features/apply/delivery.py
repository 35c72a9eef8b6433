"""Send a plan's write, and count the hosts that have stored it.

The health report counts only hosts whose state equals the node's, which is rare while others write. Acknowledgements
also count the hosts whose later state contains the write.
"""

from contextlib import suppress
from dataclasses import replace

from onevalue.cli.fleet import NAMED_MAX, OTHER_HOSTS, QUICK_SETTLE_TIME_S, SETTLE_TIME_S, fleet_of
from onevalue.cli.writing import Write
from onevalue.client.nodes import Nodes
from onevalue.client.responses import Reading, reading_of
from onevalue.common.errors import ClientError, OutcomeOpenError, RemoteProtocolError, UnconfirmedError

ACK_WAIT_S = 2.0  # How long to wait for acknowledgements. An undetected dead host makes the wait this long.


def deliver(write: Write, nodes: Nodes, host_count: int) -> tuple[Reading, str]:
    """Send a write. Return the new state, and a suffix such as ", on 3 of 3 hosts" if the count is known.

    Raises the errors of `Write.send`, but not for missing acknowledgements.
    """
    wants_acks = 1 < host_count <= NAMED_MAX  # each costs the node a request, so a large fleet is only sampled
    try:
        written = (replace(write, ack="all", ack_s=ACK_WAIT_S) if wants_acks else write).send(nodes)
    except (UnconfirmedError, OutcomeOpenError) as error:
        if "written" not in error.document:
            raise
        written = reading_of(error.document["written"])
        written = replace(written, document={**written.document, "acks": error.document.get("acks")})
    with suppress(ClientError, RemoteProtocolError):  # the write itself succeeded
        fleet = fleet_of(nodes, QUICK_SETTLE_TIME_S if wants_acks else SETTLE_TIME_S).counting(written)
        if fleet.count:
            is_short = fleet.have != (fleet.expected if wants_acks else fleet.asked)
            return written, f", on {fleet.count}" + (f". {OTHER_HOSTS}" if is_short else "")
    return written, ""
