"""Flags that nobody has changed for over a month."""

import time

from tests.support.store.writes import EMPTY, push, write

OLD_FLAGS = {
    "shop": {
        "checkout": True,
        "gift_wrap": {"enabled": True, "enabled_for": {"percent": 100}, "description": "Wrapping", "owner": "tom"},
        "reviews": {"enabled": True, "enabled_for": {"percent": 50}, "owner": "bob"},
        "rps": 800,
    }
}


async def receive_old_flags(node):
    """Give the node a value that another host wrote 40 days ago."""
    then = time.time() - 40 * 86400
    await push(node, write(EMPTY, OLD_FLAGS, "n2", then, author="bob"))
