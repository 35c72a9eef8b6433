"""A web application that reads the setting `mode`, through the entry point that SHOP_ENTRY names."""

import os
import time
from pathlib import Path

import onevalue

BUSY_S = 0.03
ENTRY = os.environ["SHOP_ENTRY"]


def note_observed(reading):
    Path(f"observed-{os.getpid()}-{reading.value['mode']}").touch()


if ENTRY.startswith("provider"):
    from openfeature import api

    from onevalue.openfeature import Provider

    if ENTRY == "provider-waiting":
        api.set_provider_and_wait(Provider(onevalue.watch(select="mode")))  # as in our guide
    else:
        api.set_provider(Provider())  # as in the SDK's README
    read = api.get_client().get_string_value
elif ENTRY == "observer":
    flags = onevalue.watch()
    flags.observe(note_observed)
    read = flags.get
elif ENTRY == "watch":
    read = onevalue.watch().get
    read("mode")  # as in a settings module; with preloading, this runs in the master


def work():
    """Return the worker's id and the setting. Stay busy for a moment, so that another worker gets the next job."""
    mode = read("mode", "default")
    time.sleep(BUSY_S)
    return f"{os.getpid()} {mode}"


def respond(start_response, text):
    start_response("200 OK", [("Content-Length", str(len(text)))])
    return [text.encode()]


def application(_environ, start_response):
    return respond(start_response, work())
