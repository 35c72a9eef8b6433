"""Call the observers of a watch, in the blocking client and in the Twisted one."""

from collections.abc import Callable
from types import CoroutineType

from onevalue.client.responses import Reading

TWISTED_ADVICE = "Write: observe(lambda reading: Deferred.fromCoroutine(observer(reading)))"


def call_synchronously(observer: Callable[[Reading], object], reading: Reading, advice: str) -> None:
    """Raise TypeError with `advice` if the observer returns a coroutine, which nothing would await."""
    result = observer(reading)
    if isinstance(result, CoroutineType):
        result.close()
        raise TypeError(f"observe() cannot run an async function. {advice}")
