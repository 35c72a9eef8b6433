"""What readers and writers record for the final check."""

from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True, order=True)
class Written:
    """An acknowledged state. For integer values, it sorts in the same order as states do."""

    generation: int
    value: int
    tag: str
    node: str


@dataclass
class Reads:
    """The observations of one reader.

    Attributes:
        succeeded: the number of successful reads, each of both /get and /v1/value.
        failures: errors while the node should have been up.
        steps_back: states that were followed by a smaller one.
        slowest_s: the longest response time while the node should have been up.
    """

    succeeded: int = 0
    failures: list[str] = field(default_factory=list)
    steps_back: list[str] = field(default_factory=list)
    slowest_s: float = 0.0
