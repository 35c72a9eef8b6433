"""Every entry point of the Python client, in the workers of real servers. `make test-all` installs those."""

import sys
from contextlib import asynccontextmanager
from importlib.util import find_spec
from itertools import product

import pytest
import pytest_twisted

from onevalue.features.usage.records import Mark
from tests.lab.processes import OUTPUT_SHOWN, Process, environment
from tests.lab.workers import PROGRAMS, CeleryWorker, PoolServer, SingleProcess, Uwsgi, WebServer
from tests.support.client.reported_checks import facts_by_name
from tests.support.client.usage_marks import marks_of, wait_for_overdue_reports
from tests.support.skips import skip_if_missing
from tests.support.waiting import eventually, pause, started

GUNICORN = "gunicorn --workers 2 --timeout 0 --bind {address}"  # a timeout would replace a worker that hangs
UWSGI_OPTIONS = "--master --processes 2 --need-app --http-socket {address} --module shop"

SERVERS = {
    "gunicorn": (WebServer, f"{GUNICORN} shop"),
    "gunicorn-preload": (WebServer, f"{GUNICORN} --preload shop"),
    "gunicorn-gevent": (WebServer, f"{GUNICORN} --worker-class gevent shop"),
    "gunicorn-gevent-preload": (WebServer, f"{GUNICORN} --worker-class gevent --preload shop"),
    "gunicorn-gevent-preload-patched": (WebServer, f"{GUNICORN} -k gevent --preload --config python:gevent_patch shop"),
    "gevent": (SingleProcess, "python -m gevent_server {address}"),
    # If the master pings a worker that is just exiting, it waits for this whole timeout.
    "uvicorn": (WebServer, "uvicorn --workers 2 --timeout-worker-healthcheck 30 --host {host} shop_asgi:app"),
    "uwsgi": (Uwsgi, f"pyuwsgi {UWSGI_OPTIONS}"),
    "uwsgi-threads": (Uwsgi, f"pyuwsgi {UWSGI_OPTIONS} --threads 2"),
    "uwsgi-lazy": (Uwsgi, f"pyuwsgi {UWSGI_OPTIONS} --lazy-apps"),
    "celery": (CeleryWorker, "celery --app shop_tasks worker --pool prefork --concurrency 2"),
    "multiprocessing-fork": (PoolServer, "python -m pool_server {address} fork"),
    "multiprocessing-spawn": (PoolServer, "python -m pool_server {address} spawn"),
}

SKIPPING_EXIT_HANDLERS = {"gevent", "uvicorn", "celery", "multiprocessing-fork"}
"""Their workers end by a signal or by `os._exit`. So one that ends just after it has connected counts as partial."""

CASES = [
    *product(SERVERS, ["observer", "provider"]),
    # These entry points run the same code as those two, so each needs only one server for each way to start a worker.
    *product(["gunicorn-preload", "gunicorn-gevent", "uwsgi"], ["watch", "provider-waiting"]),
    ("uvicorn", "aio"),
]
"""A server, and an entry point of tests/data/workers/shop.py."""

PROGRAM = "shop"
RECONNECTED_WITHIN_S = 10.0
WRITE_INTERVAL_S = 0.1
UWSGI_STARTS = 40  # of workers, for each entry point


def require_installed():
    if not all(map(find_spec, ("celery", "gevent", "gunicorn", "pyuwsgi", "uvicorn"))):
        skip_if_missing("no application servers: make .venv/installed-workers")


async def write(node, **keys):
    assert (await node.call("PATCH", "/v1/value", json=keys)).status == 200


async def start_node(sandbox):
    node = await sandbox.node("n").start()
    others = {f"flag{number}": True for number in range(200)}
    assert (await node.call("PUT", "/v1/value", json={"mode": "first", "others": others})).status == 200
    return node


@asynccontextmanager
async def writes_flowing(node):
    is_flowing = True

    async def keep_writing():
        count = 0
        while is_flowing:
            count += 1
            await write(node, count=count)
            await pause(WRITE_INTERVAL_S)

    writing = started(keep_writing())
    try:
        yield
    finally:
        is_flowing = False
        await writing


@asynccontextmanager
async def server_for(node, name, entry):
    """Yield a server that is not started yet."""
    kind, command = SERVERS[name]
    words = command.split()
    require_installed()
    if kind is Uwsgi and entry.startswith("provider") and "--lazy-apps" not in words:
        # As in our guide. The SDK shuts its previous provider down in a thread, which may hold the GIL at the fork.
        words.append("--py-call-uwsgi-fork-hooks")
    environ = {"ONEVALUE_URL": node.url, "ONEVALUE_CACHE_DIR": str(node.directory / "cache"), "SHOP_ENTRY": entry}
    environ["ONEVALUE_PROGRAM"] = PROGRAM
    server = kind(words, node.directory, environ)
    try:
        yield server
    finally:
        await server.kill()
        print(server.output)  # noqa: T201  # pytest shows it if the test fails
    expected_tracebacks = 0
    if (name, entry) == ("gunicorn-gevent-preload-patched", "provider"):
        # The SDK's thread is a greenlet there. It survives the fork, and `threading` raises KeyError when it ends.
        expected_tracebacks = server.output.count("del _active[get_ident()]")
    assert server.output.count("Traceback") == expected_tracebacks, server.output[-OUTPUT_SHOWN:]


async def all_read(server, workers, mode):
    assert await server.readings() == {pid: {mode} for pid in workers}
    return True


async def new_workers(server, mode):
    """Check what the workers read from their very first job, and return their pids."""
    readings = await server.readings()
    assert set().union(*readings.values()) == {mode}
    return set(readings)


async def switch(node, server, workers, mode, entry):
    """Write the setting, and wait until these same workers read it. A new process would have it in any case."""
    await write(node, mode=mode)

    async def all_follow():
        await all_read(server, workers, mode)
        if entry == "observer":
            assert all((node.directory / f"observed-{pid}-{mode}").exists() for pid in workers)
        return True

    await eventually(all_follow, RECONNECTED_WITHIN_S, f"every worker reads {mode}")


async def wait_for_report(node, server):
    async def has_reported():
        await server.readings()  # Debian's uWSGI runs threads only during requests
        return "type:string" in facts_by_name(node, PROGRAM)["mode"]  # a master that reads it passes no default

    await eventually(has_reported, RECONNECTED_WITHIN_S, "a worker has reported its check")


async def check_not_partial(node, entry, witness):
    """No process may have left without its last report, such as a master that has read the setting."""
    if entry == "observer":  # it reads the whole value, which is partial under any launcher
        return
    await wait_for_overdue_reports(node, witness)
    assert marks_of(node, PROGRAM) == {Mark.STREAM, Mark.REPORT, Mark.CONNECTED}


@pytest.mark.parametrize(("name", "entry"), CASES)
@pytest_twisted.ensureDeferred
async def test_requests_read_the_newest_value_under_writes_and_with_a_silent_node(sandbox, name, entry):
    node = await start_node(sandbox)
    async with server_for(node, name, entry) as server:
        async with writes_flowing(node):
            await server.start()
            first_workers = await new_workers(server, "first")
            await switch(node, server, first_workers, "second", entry)
        await wait_for_report(node, server)
        await check_not_partial(node, entry, "after-start")

        node.process.signal("STOP")
        await all_read(server, first_workers, "second")
        await server.recycle(first_workers)
        workers = await new_workers(server, "second")  # uWSGI's master has "first"
        assert workers.isdisjoint(first_workers)

        await node.kill()
        await all_read(server, workers, "second")
        await node.start()
        await switch(node, server, workers, "third", entry)
        await server.stop()
        if name not in SKIPPING_EXIT_HANDLERS:
            await check_not_partial(node, entry, "after-stop")


@pytest_twisted.ensureDeferred
async def test_no_thread_runs_while_gevent_patches_and_observers_continue_afterwards(sandbox):
    require_installed()
    node = await start_node(sandbox)
    environ = {**environment(sandbox.directory), "ONEVALUE_URL": node.url}
    command = [sys.executable, "-W", "ignore", str(PROGRAMS / "gevent_late_patch.py")]
    program = Process("late-patch", command, environ, sandbox.directory)
    try:
        assert await program.ended() == 0, program.output
    finally:
        await program.kill()
    assert program.output.splitlines() == ["threads during the patch: 1", "observed: second"]


@pytest.mark.seeded  # it looks for a race, so each repetition is a new attempt
@pytest.mark.parametrize("entry", ["observer", "provider", "provider-waiting"])
@pytest_twisted.ensureDeferred
async def test_no_uwsgi_worker_hangs_when_it_starts_under_writes(sandbox, entry):
    """Half of the workers are forked just after the import, and half from a master that has run for a while."""
    node = await start_node(sandbox)
    async with server_for(node, "uwsgi", entry) as server, writes_flowing(node):
        for _ in range(UWSGI_STARTS // (2 * server.worker_count)):
            await server.start()
            await server.recycle(await new_workers(server, "first"))
            await new_workers(server, "first")
            await server.kill()


@pytest_twisted.ensureDeferred
async def test_observers_run_in_uwsgi_workers_that_get_no_request(sandbox):
    async def is_observed(mode, processes):
        return len([*sandbox.directory.glob(f"observed-*-{mode}")]) == processes

    node = await start_node(sandbox)
    async with server_for(node, "uwsgi", "observer") as server:
        await server.start()
        await eventually(lambda: is_observed("first", 1), RECONNECTED_WITHIN_S, "the master has read the value")
        await write(node, mode="second")
        await eventually(lambda: is_observed("second", 2), RECONNECTED_WITHIN_S, "both workers observe the change")
