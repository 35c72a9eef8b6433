"""The client for asyncio. Each request is one of `onevalue.client.nodes`, in a thread.

    from onevalue import aio

    (await aio.get()).value

If you cancel a write, it may be made all the same.
"""

import asyncio
from collections.abc import Callable, Coroutine
from functools import wraps
from typing import Any, Concatenate, ParamSpec, TypeVar

from onevalue.client.in_memory import Watched
from onevalue.client.nodes import Nodes, here
from onevalue.document.values import Value

_Arguments = ParamSpec("_Arguments")
_Result = TypeVar("_Result")


def _in_thread(
    ask: Callable[Concatenate[Nodes, _Arguments], _Result],
) -> Callable[_Arguments, Coroutine[Any, Any, _Result]]:
    @wraps(ask)
    async def asked(*arguments: _Arguments.args, **options: _Arguments.kwargs) -> _Result:
        return await asyncio.to_thread(ask, here(), *arguments, **options)

    return asked


get = _in_thread(Nodes.get)
set = _in_thread(Nodes.set)  # noqa: A001  # as everywhere
patch = _in_thread(Nodes.patch)


async def watch(default: Value = None) -> Watched:
    """Return the value in memory when a node has sent it. Arguments and errors are those of `Nodes.watch`."""
    watched = here().watch(default)
    await asyncio.to_thread(lambda: watched.value)
    return watched
