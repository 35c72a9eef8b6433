"""The asyncio client. Each request runs the blocking client (`onevalue.client.blocking.nodes`) in a thread.

    from onevalue import aio

    (await aio.get()).value

A cancelled write may still be applied.
"""

import asyncio
import concurrent.futures.thread  # noqa: F401  # its fork hook takes a lock that `to_thread` needs
from collections.abc import Callable, Coroutine
from functools import wraps
from typing import Any, Concatenate

from onevalue.client.blocking.cache_location import CacheDir
from onevalue.client.blocking.fork_safety import wait_for_slow_calls_first
from onevalue.client.blocking.nodes import Nodes, here
from onevalue.client.blocking.watched_value import Watched

wait_for_slow_calls_first()


def _in_thread[**Arguments, Result](
    method: Callable[Concatenate[Nodes, Arguments], Result],
) -> Callable[Arguments, Coroutine[Any, Any, Result]]:
    @wraps(method)
    async def wrapper(*arguments: Arguments.args, **options: Arguments.kwargs) -> Result:
        return await asyncio.to_thread(method, here(), *arguments, **options)

    return wrapper


get = _in_thread(Nodes.get)
set = _in_thread(Nodes.set)  # noqa: A001  # as in the other clients
patch = _in_thread(Nodes.patch)
set_enabled = _in_thread(Nodes.set_enabled)


async def watch(
    default: Any = None,
    *,
    name: str | None = None,
    cache_dir: CacheDir = None,
    select: str | None = None,
) -> Watched:
    """Like `Nodes.watch`, but wait for the first state without blocking the event loop.

    Raises:
        UnreachableError: no node has responded, and there is neither a file in `cache_dir` nor a default. A service
            passes `default={}`, so that it can start during an outage.
    """
    watched = here().watch(default, name=name, cache_dir=cache_dir, select=select)
    try:
        await asyncio.to_thread(watched._require_value)  # noqa: SLF001  # `value` would count as a raw read
    except BaseException:  # also a cancellation. The caller gets no watch that it could stop
        watched.stop()
        raise
    return watched
