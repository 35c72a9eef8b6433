"""Tell clients which parts of the value go back by themselves, and when."""

import json
from math import inf

from onevalue.store.countdown import Countdown
from onevalue.store.json_parts import path_text
from onevalue.store.merging import context_of
from onevalue.store.state import State
from onevalue.store.temporary import OBJECT


def temporary_told(state: State, countdown: Countdown, *, as_texts: bool = False) -> list[dict[str, object]]:
    """Return what goes back by itself, the next one first.

    `back` is missing if the part goes then. With `as_texts` it is a JSON text: a browser would round large integers.
    """
    context = context_of(state)
    whole = {each.path for each in context.temporary if each.before != OBJECT}
    shown = [
        each
        for each in sorted(context.temporary, key=lambda each: (countdown.due.get(each.timer, inf), each.path))
        if each.path in whole and not any(each.path[:end] in whole for end in range(len(each.path)))
    ]
    return [
        {
            "path": path_text(each.path),
            "names": list(each.path),
            "until": round(countdown.until(each.timer), 1),
            "for_s": each.for_s,
            **({"back": each.before.decode() if as_texts else json.loads(each.before)} if each.before else {}),
            "author": context.stamp(each.path).author,
            "origin": each.host,
        }
        for each in shown
    ]
