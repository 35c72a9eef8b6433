"""Flags that nobody has changed for over a month."""

import time

from onevalue.store.crdt.registers import leaves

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
    keys = [[], *(list(path) for path, _ in leaves(OLD_FLAGS))]
    past = {"cluster": then, "seen": {"n2": 1}, "parts": [[then, 1, "n2", "bob", keys]]}
    state = {"generation": 1, "value": OLD_FLAGS, "origin": "n2", "time": then, "past": past}
    response = await node.call("POST", "/notify", json={"name": "n2", "learning": False, "state": state})
    assert response.status == 200, response.text
