"""`onevalue.watch()` in the workers of real application servers. `make test-all` installs the servers."""

import shutil
from importlib.util import find_spec

import pytest

from tests.lab.workers import CeleryWorker, SingleProcess, Uwsgi, WebServer
from tests.support.skips import skip_if_missing
from tests.support.waiting import ensure_deferred, eventually

GUNICORN = "gunicorn --workers 2 --bind {address}"
UWSGI_OPTIONS = "--master --processes 2 --need-app --http-socket {address} --module shop"

DEBIAN_UWSGI = "uwsgi_python3"
"""Debian 12 has uWSGI 2.0.21. Before 2.0.27, threads run only during requests, unless an option enables them."""

SERVERS = {
    "gunicorn": (WebServer, f"{GUNICORN} shop"),
    "gunicorn-preload": (WebServer, f"{GUNICORN} --preload shop"),
    "gunicorn-gevent": (WebServer, f"{GUNICORN} --worker-class gevent shop"),
    "gunicorn-gevent-preload": (WebServer, f"{GUNICORN} --worker-class gevent --preload shop"),
    "gunicorn-gevent-preload-patched": (WebServer, f"{GUNICORN} -k gevent --preload --config python:gevent_patch shop"),
    "gevent": (SingleProcess, "python -m gevent_server {address}"),
    "uwsgi": (Uwsgi, f"pyuwsgi {UWSGI_OPTIONS}"),
    "uwsgi-threads": (Uwsgi, f"pyuwsgi {UWSGI_OPTIONS} --threads 2"),
    "uwsgi-debian": (Uwsgi, f"{DEBIAN_UWSGI} {UWSGI_OPTIONS}"),
    "uwsgi-debian-enable-threads": (Uwsgi, f"{DEBIAN_UWSGI} {UWSGI_OPTIONS} --enable-threads"),
    "celery": (CeleryWorker, "celery --app shop_tasks worker --pool prefork --concurrency 2"),
}

RECONNECTED_WITHIN_S = 10.0


def require_installed(program):
    if not all(map(find_spec, ("celery", "gevent", "gunicorn", "pyuwsgi"))):
        skip_if_missing("no application servers: make .venv/installed-workers")
    if program == DEBIAN_UWSGI and shutil.which(program) is None:
        skip_if_missing("no uWSGI of Debian: install the package uwsgi-plugin-python3")


async def switch(node, server, workers, *, checkout):
    """Write the switch, and wait until these same workers read it. A new process would have it in any case."""
    assert (await node.call("PUT", "/v1/value", json={"checkout": checkout})).status == 200

    async def all_follow():
        assert await server.readings() == {pid: {checkout} for pid in workers}
        return True

    await eventually(all_follow, RECONNECTED_WITHIN_S, f"every worker reads {checkout}")


@pytest.mark.clients
@pytest.mark.parametrize("name", SERVERS)
@ensure_deferred
async def test_workers_follow_a_switch_also_when_recycled_during_an_outage(sandbox, name):
    kind, command = SERVERS[name]
    words = command.split()
    require_installed(words[0])
    node = await sandbox.node("n").start()
    await node.call("PUT", "/v1/value", json={"checkout": True})
    environ = {"ONEVALUE_URL": node.url, "ONEVALUE_CACHE_DIR": str(sandbox.directory / "cache")}
    server = kind(words, sandbox.directory, environ)
    await server.start()
    try:
        first_workers = set(await server.readings())
        await switch(node, server, first_workers, checkout=False)

        await node.kill()
        await server.recycle(first_workers)
        readings = await server.readings()
        new_workers = set(readings)
        assert new_workers.isdisjoint(first_workers)
        # Both the default and the value that the master read at its start are True.
        assert readings == {pid: {False} for pid in new_workers}

        await node.start()
        await switch(node, server, new_workers, checkout=True)
        await server.stop()
    finally:
        await server.kill()
        print(server.output)  # noqa: T201  # pytest shows it if the test fails
    assert "Traceback" not in server.output
