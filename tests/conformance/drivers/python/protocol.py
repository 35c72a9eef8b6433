"""The line protocol of the Python drivers. ../../programs.py describes it."""

import json
import sys
import threading
import time
from pathlib import PurePosixPath

SAMPLE_INTERVAL_S = 0.05
CHARACTERS = {True: "1", False: "0", None: "-"}
DEFAULTS = {"string": "-", "integer": -1, "float": -1.0, "object": {"is_default": True}}
NATIVE_TYPES = {"integer": int, "id": PurePosixPath, "nan": float}  # a path prints as its text


def say(word, results):
    sys.stdout.write(f"{word} {''.join(CHARACTERS.get(result) or str(result)[0] for result in results)}\n")
    sys.stdout.flush()


def evaluate_with(flags, flag, user, attributes, kind="boolean", **fields):
    """Answer a question with one of our clients."""
    if kind == "details":
        value = flags.get(flag, DEFAULTS[fields["type"]], user=user or None, **attributes)
        return [value, flags.variant(flag.removesuffix(".variant"), user or None, **attributes)]
    check = flags.enabled if kind == "boolean" else flags.get
    if flag.endswith(".variant"):
        check = flags.variant
    return check(flag.removesuffix(".variant"), user=user or None, default=None, **attributes)


def serve(evaluate):
    """Run until standard input ends. `evaluate` takes a question's fields, and returns None for the default."""
    threading.Thread(target=_follow, args=(evaluate, sys.argv[1:]), daemon=True).start()
    for line in sys.stdin:
        questions = json.loads(line, object_hook=_revive)
        results = [evaluate(**question) for question in questions]
        if questions and questions[0].get("kind") == "details":
            sys.stdout.write(f"details {json.dumps(results)}\n")
            sys.stdout.flush()
        else:
            say("results", results)


def _revive(fields):
    return NATIVE_TYPES[fields["$type"]](fields["text"]) if "$type" in fields else fields


def _follow(evaluate, flags):
    last = None
    while True:
        results = [evaluate(flag, "", {}) for flag in flags]
        if results != last:
            say("reads", results)
        last = results
        time.sleep(SAMPLE_INTERVAL_S)
