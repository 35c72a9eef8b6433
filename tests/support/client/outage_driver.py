"""Start our Python clients in every way, each in a thread. This is a driver for outages.py."""

import asyncio
import os
import threading
import time
from contextlib import suppress

from openfeature import api
from openfeature.exception import ProviderNotReadyError
from twisted.internet.defer import Deferred
from twisted.internet.task import react

import onevalue
from onevalue import aio
from onevalue.client import Client
from onevalue.openfeature import Provider

POLL_S = 0.2


def report(way, value):
    os.write(1, f"read {way} {value}\n".encode())


def poll(way, read):
    last = None
    while True:
        value = read("shop.source", "default")
        if value != last:
            report(way, value)
        last = value
        time.sleep(POLL_S)


def watch(way):
    poll(way, onevalue.watch().get)


def watch_with_default(way):
    poll(way, onevalue.Nodes([os.environ["ONEVALUE_URL"]]).watch(default={}).get)


def iteration(way):
    report(way, "waiting")
    for reading in onevalue.watch():
        report(way, reading.value["shop"]["source"])


def observer(way):
    report(way, "waiting")
    onevalue.watch().observe(lambda reading: report(way, reading.value["shop"]["source"]))


def aio_with_default(way):
    poll(way, asyncio.run(aio.watch(default={})).get)


def aio_retrying(way):
    while True:
        try:
            poll(way, asyncio.run(aio.watch()).get)
        except onevalue.UnreachableError as error:
            report(way, "advice" if "default={}" in str(error) else "error")
            time.sleep(5 * POLL_S)


def provider(way):
    api.set_provider(Provider(), way)
    poll(way, api.get_client(way).get_string_value)


def provider_waiting(way):
    with suppress(ProviderNotReadyError):
        api.set_provider_and_wait(Provider(onevalue.watch()), way)
    poll(way, api.get_client(way).get_string_value)


def main(reactor):
    ways = (watch, watch_with_default, iteration, observer, aio_with_default, aio_retrying, provider, provider_waiting)
    for start in ways:
        threading.Thread(target=start, args=[start.__name__], daemon=True).start()
    watched = Client(reactor, [os.environ["ONEVALUE_URL"]]).watch()
    threading.Thread(target=poll, args=["twisted", watched.get], daemon=True).start()
    return Deferred()


if __name__ == "__main__":
    react(main)
