"""Nodes with real sockets report absent members with the reason, and duplicate names."""

from collections.abc import Callable, Generator

import pytest
import pytest_twisted

from tests.lab.sandbox import free_address
from tests.support.gossip.engines import Watched, gossiping
from tests.support.waiting import eventually

Begin = Callable[..., Watched]
KEY, OTHER = bytes(32), bytes(range(32))


@pytest.fixture
def begin() -> Generator[Begin]:
    running: list[Watched] = []

    def begin_one(*arguments: object) -> Watched:
        running.append(gossiping(*arguments))
        return running[-1]

    yield begin_one
    for watched in running:
        pytest_twisted.blockon(watched.stop())


async def reports_absent(watched: Watched, wanted: dict[str, str]) -> None:
    async def check() -> bool:
        assert watched.engine.absent() == wanted, watched.engine.absent()
        return True

    await eventually(check, 20.0, f"{watched.engine.local_name} says {wanted}")


@pytest.mark.parametrize(
    ("mine", "theirs", "of_them", "of_me"),
    [
        ((KEY,), (OTHER,), "has another key", "has another key"),
        ((KEY,), (None,), "has no key", "has a key, and this node has none"),
        ((None, b"blue"), (None, b"red"), "has another --label", "has another --label"),
        ((None, b"blue"), (None,), "has another --label", "has another --label"),
    ],
)
@pytest_twisted.ensureDeferred
async def test_both_sides_report_why_they_cannot_join(
    begin: Begin, mine: tuple[object, ...], theirs: tuple[object, ...], of_them: str, of_me: str
) -> None:
    """They have the same join addresses, but a different key or label."""
    hosts = [free_address(), free_address()]
    one, other = begin("n1", hosts[0], hosts, *mine), begin("n2", hosts[1], hosts, *theirs)
    await reports_absent(one, {hosts[1]: of_them})
    await reports_absent(other, {hosts[0]: of_me})


@pytest_twisted.ensureDeferred
async def test_a_member_that_returns_with_another_key_is_reported_by_name(begin: Begin) -> None:
    hosts = [free_address(), free_address()]
    one, other = begin("n1", hosts[0], hosts, KEY), begin("n2", hosts[1], hosts, KEY)
    await reports_absent(one, {})

    async def joined() -> bool:
        return one.statuses() == {"n1": "alive", "n2": "alive"} == other.statuses()

    await eventually(joined, 20.0, "both are members")
    await other.stop()
    await reports_absent(one, {"n2": "has left"})
    other = begin("n2", hosts[1], hosts, OTHER)
    await reports_absent(one, {"n2": "has another key"})
    await other.stop()
    begin("n2", hosts[1], hosts, KEY)
    await reports_absent(one, {})


@pytest_twisted.ensureDeferred
async def test_a_duplicate_name_is_reported_by_both_hosts(begin: Begin) -> None:
    hosts = sorted([free_address(), free_address(), free_address()])
    machines = [begin("raspberrypi", host, hosts) for host in hosts]

    async def all_report_absent() -> bool:
        reports = [dict(machine.engine.namesakes()) for machine in machines]
        assert reports == [{"raspberrypi": hosts}] * 3, reports
        return True

    await eventually(all_report_absent, 20.0, "each names all three")
