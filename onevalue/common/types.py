"""The counters of OneValue, and its usual ports.

There are four counters, and mypy keeps them apart: the generation of the value, the incarnation of a member, the
sequence number of a probe, and the Lamport time of an intent, event or query.
"""

from typing import NewType

HTTP_PORT_DEFAULT = 8080
GOSSIP_PORT_DEFAULT = 7946

Generation = NewType("Generation", int)  # 0 .. 2**63-1, of the value
Incarnation = NewType("Incarnation", int)  # 0 .. 2**32-1, of a member
SequenceNumber = NewType("SequenceNumber", int)  # 0 .. 2**32-1, of a probe
LamportTime = NewType("LamportTime", int)  # 0 .. 2**64-1, of an intent, event or query
