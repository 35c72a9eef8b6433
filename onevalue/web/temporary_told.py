"""Tell clients which parts of the value go back by themselves, and when."""

import json
from math import inf

from onevalue.store.countdown import Countdown
from onevalue.store.json_parts import path_text
from onevalue.store.overrides import Layers, reverts
from onevalue.store.state import State, context_of
from onevalue.store.upgrade import deepened


def temporary_told(state: State, countdown: Countdown, *, as_texts: bool = False) -> list[dict[str, object]]:
    """Return what goes back by itself, the next one first.

    `back` is missing if the part goes then. With `as_texts` it is a JSON text: a browser would round large integers.
    """
    if not context_of(state).timers:
        return []
    return [
        {
            "path": path_text(path),
            "names": list(path),
            "until": round(countdown.until(override.timer), 1),
            "for_s": override.for_s,
            **({"back": text.decode() if as_texts else json.loads(text)} if text else {}),
            "author": override.stamp.author,
            "origin": override.stamp.host,
        }
        for path, text, override in reverts(Layers.of(deepened(state)), lambda timer: countdown.due.get(timer, inf))
    ]
