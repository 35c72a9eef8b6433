"""Say each outage of a watch once, and its end, for all clients and without I/O."""

from collections.abc import Callable, Sequence

from onevalue.client.streams.watching import Received


class OutageLog:
    """The caller decides when an outage begins: a command at the first failure, a library once all URLs have failed."""

    def __init__(self, urls: Sequence[str], log: Callable[[str], object]) -> None:
        self._urls = urls
        self._log = log
        self._failures: dict[str, str] = {}  # the reason for each URL that has failed since the last state
        self._is_streaming = False
        self._has_streamed = False
        self._is_outage_logged = False
        self._is_trouble_logged = False

    @property
    def have_all_failed(self) -> bool:
        return self._failures.keys() >= set(self._urls)

    @property
    def reasons(self) -> str:
        return "; ".join(f"{url}: {self._failures.get(url, 'no response yet')}" for url in self._urls)

    def note_state(self) -> None:
        """Record that the current stream has had a state. Response headers alone prove nothing."""
        self._is_streaming = True
        self._failures.clear()

    def note_failure(self, url: str, reason: str) -> None:
        if not self._is_streaming:  # a working stream that ends is not a failure
            self._failures[url] = reason
        self._is_streaming = False

    def begin(self, text: str) -> None:
        if not self._is_outage_logged:
            self._is_outage_logged = True
            self._is_trouble_logged = False
            self._log(text)

    def begin_at_first_failure(self, url: str, reason: str) -> None:
        how = "lost the connection to" if self._has_streamed else "cannot connect to"
        self.begin(f"{how} {url}, retrying: {reason}")

    def end(self, event: Received) -> None:
        """Log that a node has responded again, and why the program does not read that node's state, if that lasts."""
        if self._is_outage_logged:
            self._log(f"{'reconnected' if self._has_streamed else 'connected'} to {event.url}")
        self._is_outage_logged = False
        self._has_streamed = True
        if event.trouble is None:
            self._is_trouble_logged = False
        elif event.lasting_trouble:
            self.log_trouble(event.trouble)

    def log_trouble(self, text: str) -> None:
        if not self._is_trouble_logged:
            self._is_trouble_logged = True
            self._log(text)
