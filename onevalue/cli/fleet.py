"""Ask a node how all hosts are: `GET /v1/fleet`. The verbs that tell of the hosts ask here, and print this one report.

A token that may read is enough.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import NamedTuple, TextIO

from onevalue.cli.subcommand import Exit, cell
from onevalue.cli.terminal import Style, styled
from onevalue.client.nodes import Nodes
from onevalue.client.responses import Document, document_of
from onevalue.common.errors import RemoteProtocolError

SETTLE_TIME_S = 1.0
"""Seconds that the hosts have to say that they hold the value. A host that is down, and not known as failed, takes all.
"""

ANSWERS_TIME_S = 0.3
"""The same where the hosts are only an addition: nobody wants to wait for it."""

NAMED_MAX = 100
"""Largest fleet whose hosts are all asked, and told one by one. Of a larger one the node says how it is."""


class ReportedProblem(NamedTuple):
    """Something that is wrong: what, what mends it, whether it concerns this host, and whether it may pass soon."""

    text: str
    remedy: str = ""
    here: bool = False
    waits: bool = False


@dataclass(frozen=True)
class FleetReport:
    """How all hosts are.

    Attributes:
        expected: how many hosts should be there.
        have: how many have the value, of those that were asked; None if the node does not know.
        asked: how many were asked.
        problems: all that is wrong, the worst first.
        document: the whole answer.
    """

    expected: int
    have: int | None
    asked: int
    problems: tuple[ReportedProblem, ...]
    document: Document

    @property
    def count(self) -> str:
        """How many hosts have the value: "2 of 3 hosts"; "" if that is not known, or there is only one."""
        if self.have is None or self.expected < 2:
            return ""
        if self.expected > NAMED_MAX:
            return f"{self.have} of the {self.asked} hosts that were asked"
        return f"{self.have} of {self.expected} hosts"

    @property
    def cluster(self) -> str:
        """The cluster's name (`--cluster-name`), safe to print; "" if it has none."""
        return cell(self.document.get("cluster") or "")

    @property
    def is_alone(self) -> bool:
        """Whether no other host has the value of this node, though there should be others."""
        return self.have is not None and self.have < 2 <= self.expected

    @property
    def exit(self) -> Exit:
        """The exit status that says who is in trouble."""
        return Exit.DONE if not self.problems else Exit.ERROR if any(t.here for t in self.problems) else Exit.OTHERS


def fleet_of(nodes: Nodes, settle_time_s: float = SETTLE_TIME_S) -> FleetReport:
    """Return how all hosts are. The node answers when all have its value, or time is up.

    Raises:
        ClientError: no node answered, or the node refused.
        RemoteProtocolError: the answer is invalid.
    """
    answer = nodes.read(f"/v1/fleet?within={settle_time_s:g}", settle_time_s)
    if answer.status == 404:
        from onevalue.cli.older_nodes import older_fleet  # noqa: PLC0415  # hardly ever needed

        return fleet_in(older_fleet(nodes))
    return fleet_in(document_of(answer))


def fleet_in(document: Document) -> FleetReport:
    """Read the answer of a node. Raise RemoteProtocolError if it does not say how the hosts are."""
    try:
        told = document["health"]["troubles"]
        problems = tuple(
            ReportedProblem(cell(t["text"]), cell(t["mend"]), t["here"] is True, t["waits"] is True) for t in told
        )
        expected, have, asked = (document[name] for name in ("expected", "have", "asked"))
    except (KeyError, TypeError):
        raise RemoteProtocolError("the answer does not say how the hosts are") from None
    if not isinstance(expected, int) or not isinstance(have, int | None) or not isinstance(asked, int):
        raise RemoteProtocolError("the answer does not count the hosts")
    return FleetReport(expected, have, asked, problems, document)


def print_problems(problems: Iterable[ReportedProblem], out: TextIO) -> None:
    """Write a line for each trouble."""
    out.writelines(f"{styled(t.text, Style.WARNING if t.waits else Style.BAD, out)}\n" for t in problems)
