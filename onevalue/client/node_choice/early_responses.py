"""Keep a URL of staging from winning a quick search because production was silent for half a second."""

import math
from collections.abc import Sequence

from onevalue.client.responses import Response


class EarlyResponses:
    """Holds the responses that have overtaken an earlier URL, until they are known to be from the client's cluster.

    Attributes:
        held_until_s: the earlier URLs lose their precedence then.
    """

    def __init__(self, urls: Sequence[str], held_until_s: float) -> None:
        self.held_until_s = held_until_s
        self._urls = list(dict.fromkeys(urls))
        self._held: list[Response] = []

    def __bool__(self) -> bool:
        return bool(self._held)

    def add(self, response: Response) -> None:
        self._held.append(response)
        self._held.sort(key=lambda held: self._urls.index(held.url))

    def expire(self) -> None:
        """Hold nothing from here on. A timer may fire a moment before the clock shows its time."""
        self.held_until_s = -math.inf

    def release(self, pending_urls: Sequence[str], own_name: str, now_s: float) -> list[Response]:
        """Remove and return the responses that the search may use, in the order of their URLs."""
        released = []
        held = []
        for response in self._held:
            is_early = now_s < self.held_until_s and self._has_overtaken(response, pending_urls)
            name_decides = own_name and response.cluster_name
            if is_early and not name_decides and not self._is_confirmed(response):
                held.append(response)
            else:
                released.append(response)
        self._held = held
        return released

    def _has_overtaken(self, response: Response, pending_urls: Sequence[str]) -> bool:
        earlier_urls = self._urls[: self._urls.index(response.url)]
        return any(url in pending_urls for url in earlier_urls)

    def _is_confirmed(self, response: Response) -> bool:
        """Return whether most URLs lead to this response's cluster."""
        fitness = response.fitness
        if fitness is None or not fitness.has_document:
            return False
        agreeing_urls = {
            other.url for other in self._held if other.fitness and fitness.is_replaceable_by(other.fitness)
        }
        return 2 * len(agreeing_urls) > len(self._urls)
