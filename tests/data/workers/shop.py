"""A web application with a kill switch. Its default is the wrong value while the switch is off."""

import os
import time

import onevalue

BUSY_S = 0.03

flags = onevalue.watch()
flags.enabled("checkout", default=True)  # as in a settings module; with preloading, this runs in the master


def work():
    """Return the worker's id and the switch. Stay busy for a moment, so that another worker gets the next job."""
    checkout = flags.enabled("checkout", default=True)
    time.sleep(BUSY_S)
    return f"{os.getpid()} {checkout}"


def application(_environ, start_response):
    body = work().encode()
    start_response("200 OK", [("Content-Length", str(len(body)))])
    return [body]
