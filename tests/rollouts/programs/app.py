"""A service with our client, for gunicorn or as a script. It prints the flag as the conformance drivers do.

EFFECT says what the new value does to it. ../applications.py sets that and the other variables.
"""

import os
import random
import signal
import socket
import threading
import time
from pathlib import Path

import onevalue

SAMPLE_INTERVAL_S = 0.05
USER = "1"  # is among the first 10%, so a ramp's first step turns the flag on
EFFECT = os.environ["EFFECT"]
SAVED_SETTINGS = Path(os.environ["ONEVALUE_CACHE_DIR"], "settings")


def app(_environ, start_response):
    start_response("204 No Content", [])
    return []


def fail():
    if EFFECT == "freeze":
        signal.raise_signal(signal.SIGSTOP)  # after os.kill, this thread could run on and exit
    if EFFECT == "poison":
        SAVED_SETTINGS.touch()
    os._exit(int(os.environ["CRASH_STATUS"]))


def follow():
    was_on = None
    changed = 0
    while True:
        is_on = flags.enabled("shop.parser", user=USER, default=None)
        if is_on != was_on:
            os.write(1, b"reads 1\n" if is_on else b"reads 0\n")
            changed = time.monotonic()
        if is_on and EFFECT != "none" and time.monotonic() >= changed + float(os.environ["DELAY_S"]):
            fail()
        was_on = is_on
        time.sleep(SAMPLE_INTERVAL_S)


def retire(life_s):
    """End gracefully, like a finished job, or a worker with --max-requests and --max-requests-jitter."""
    time.sleep(life_s * random.Random(f"{socket.gethostname()} {os.getpid()}").uniform(1, 1.5))
    os.kill(os.getpid(), signal.SIGTERM)


if SAVED_SETTINGS.exists():
    fail()  # before it connects, so no member sees this run
flags = onevalue.watch()
flags.enabled("shop.parser", default=None)  # waits for a member
if "LIFE_S" in os.environ:
    threading.Thread(target=retire, args=[float(os.environ["LIFE_S"])], daemon=True).start()
if __name__ == "__main__":
    follow()
else:
    threading.Thread(target=follow, daemon=True).start()
