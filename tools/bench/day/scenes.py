"""The scenes. Each runs during its block, and yields an event that says when it has been played through once.

Other people write at the third node, because the first one's limit on broadcasts would hide all other delays. One scene
shows that limit.
"""

import sys
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, closing, contextmanager
from functools import partial
from threading import Event
from typing import NamedTuple

from tests.lab.nodes import start_all
from tests.lab.processes import Process, environment
from tests.support.waiting import until
from tools.bench.day import actors
from tools.bench.day.actors import new_version, repeating
from tools.bench.day.company import ADMIN, ELSEWHERE, FLAG_COUNT, TEAMS, Company, company_flags, switch_of
from tools.bench.day.reporters import PROGRAM_COUNT, reporters_of, start_together
from tools.bench.flag_delivery import FLAGD_PORT
from tools.bench.processes import TIMEOUT_S
from tools.bench.sync_clients import read_for, sync_request, sync_streams

TABS = 300
BULK_REQUESTS = 40
PROGRAMS = 200
OBSERVERS = 13

OBSERVER = f"""
import sys, threading, onevalue

watches = [onevalue.Nodes([sys.argv[1]]).watch(name="observer") for _ in range({OBSERVERS})]
for watch in watches:
    watch.observe(lambda reading: reading.value)
    watch.value
print("observing", flush=True)
threading.Event().wait()
"""

Playing = AbstractContextManager[Event]


class Scene(NamedTuple):
    label: str
    play: Callable[[Company], Playing]


def _quiet(_company: Company) -> Playing:
    return repeating(lambda: None, TIMEOUT_S)


@contextmanager
def _tabs(company: Company) -> Iterator[Event]:
    flags = {name: flag for team, name, flag in company_flags(FLAG_COUNT) if team == TEAMS[0]}
    company.request(2, "PATCH /v1/value?force=true&ack=all", {"flags": flags})
    with (
        actors.event_streams(company, 1, "/ofrep/v1/events", TABS) as receive,
        repeating(lambda: actors.fetch_all_flags(company, 1, receive(b"refetchEvaluation"))) as has_run,
        repeating(lambda: company.request(2, "PATCH /v1/value", {"flags": {"banner": new_version()}}), 2),
    ):
        yield has_run
    company.request(2, "PATCH /v1/value?force=true&ack=all", {"flags": None})


def _bulk(company: Company) -> Playing:
    return repeating(partial(actors.fetch_all_flags, company, 0, range(BULK_REQUESTS)))


def _merges(company: Company) -> Playing:
    return repeating(partial(actors.write_concurrently, company), 0.7)


@contextmanager
def _one_address(company: Company) -> Iterator[Event]:
    """Behind a load balancer, other teams write at the switch's own node."""

    def write(team: str) -> None:
        company.write(0, team, {"release": new_version()})

    with repeating(partial(write, TEAMS[8]), 0.3), repeating(partial(write, TEAMS[9]), 0.7) as has_run:
        yield has_run


def _rollout(company: Company) -> Playing:
    team = TEAMS[3]

    def roll_out() -> None:
        company.command(2, team, "rollout", f".{team}.release={new_version()}", "--stages=n2,100%", "--every=2s")

    return repeating(roll_out)


def _ramp(company: Company) -> Playing:
    team = TEAMS[4]

    def ramp() -> None:
        company.write(2, team, {switch_of(team): {"enabled_for": {"percent": 1}}})
        company.command(2, team, "flag", f".{team}.{switch_of(team)}", "10%,50%,100%", "--every=2s")

    return repeating(ramp)


def _apply(company: Company) -> Playing:
    return repeating(actors.Pipeline(company).apply, 1)


def _commands(company: Company) -> Playing:
    team = TEAMS[5]
    flag = f".{team}.{switch_of(team)}"

    def run_commands() -> None:
        company.command(1, team, "flag", flag, "off")
        company.command(1, team, "set", f".{team}.release={new_version()}")
        company.command(1, team, "undo", flag, "--yes")

    return repeating(run_commands)


def _worker(company: Company) -> Playing:
    return repeating(partial(actors.start_worker, company, actors.FIRST_REQUESTS), 0.5)


@contextmanager
def _observers(company: Company) -> Iterator[Event]:
    command = [*ELSEWHERE, sys.executable, "-c", OBSERVER, company.nodes[1].url]
    with closing(Process("observer", command, environment(company.directory), company.directory)) as process:
        until(lambda: "observing" in process.output, TIMEOUT_S, "the observers' first value")
        with repeating(process.assert_running, 1) as has_run:
            yield has_run


def _scrapes(company: Company) -> Playing:
    def scrape() -> None:
        for index in range(len(company.nodes)):
            company.request(index, "GET /metrics")

    return repeating(scrape, 0.3)


def _backup(company: Company) -> Playing:
    return repeating(partial(company.command, 0, ADMIN, "backup", "day.backup"), 1)


def _programs(company: Company) -> Playing:
    requests = [sync_request(TEAMS[number % len(TEAMS)]) for number in range(PROGRAMS)]

    def connect() -> None:
        with sync_streams(company.nodes[1].host, FLAGD_PORT, requests) as streams:
            read_for(streams, 3)

    return repeating(connect)


def _reports(company: Company) -> Playing:
    return repeating(partial(start_together, company, reporters_of(company)))


def _restart(company: Company) -> Playing:
    def restart() -> None:
        company.server(2).process.terminate()
        start_all(company.nodes[2:], TIMEOUT_S)

    return repeating(restart, TIMEOUT_S)


QUIET = "quiet"

SCENES = {
    QUIET: Scene("nothing else", _quiet),
    "tabs": Scene(f"{TABS} OFREP tabs with 250 flags, of which one changes every 2 s", _tabs),
    "bulk": Scene(f"{BULK_REQUESTS} OFREP requests at once for all flags", _bulk),
    "merges": Scene(f"concurrent writes of {actors.WRITE_SIZE} bytes at two nodes", _merges),
    "address": Scene("two other teams' writes at the same node, about four a second", _one_address),
    "rollout": Scene("rollouts of one key", _rollout),
    "ramp": Scene("ramps", _ramp),
    "page": Scene("a web UI that loads and stays open", actors.open_page),
    "apply": Scene("`apply --base` of one key, from YAML", _apply),
    "commands": Scene("`flag`, `set` and `undo`", _commands),
    "scrapes": Scene("scrapes of all nodes", _scrapes),
    "backup": Scene("backups", _backup),
    "worker": Scene(f"new workers with {actors.FIRST_REQUESTS} requests at once", _worker),
    "observers": Scene(f"{OBSERVERS} observers that read the whole value", _observers),
    "programs": Scene(f"{PROGRAMS} connecting providers", _programs),
    "reports": Scene(f"the first reports of {PROGRAM_COUNT:,} programs that start together", _reports),
    "restart": Scene("a restart of the third node", _restart),
}
