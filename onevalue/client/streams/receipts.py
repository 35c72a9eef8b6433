"""Confirm the states of one stream to its node, without I/O. A node asks for that by giving the stream an id."""

import json
from collections.abc import Callable, Mapping

from onevalue.client.plans import Outcome, Request
from onevalue.client.responses import Response
from onevalue.common.protocol.pacing import RECEIPTS_PER_S
from onevalue.common.protocol.stream_ids import MOVED

RETRY_S = 2.0
REFUSED_RETRY_S = 60.0
MISDIRECTED_MAX = 50
MISDIRECTED_RETRY_S = 0.05  # 409 comes from a member that cannot forward the receipt


class Receipts:
    """One sender posts `pending`, passes the outcome to `pause_s`, and waits that long.

    Other threads may call `hold`, `repeat` and `note_run`. Each attribute has only one writer, so there is no lock.

    Attributes:
        wake_sender: called when a receipt becomes pending without any event from the stream.
        program_count: how many programs the node had at the last receipt (common/protocol/pacing.py).
    """

    def __init__(self, stream_id: str) -> None:
        self.stream_id = stream_id
        self.wake_sender: Callable[[], object] = lambda: None
        self.program_count = 0.0
        self._held: Mapping[str, str] = {}
        self._last_run: Mapping[str, str] = {}
        self._repeats = 0
        self._built_from: tuple[Mapping[str, str], int] = ({}, 0)
        self._newest: Request | None = None
        self._confirmed: Request | None = None
        self._failures = 0

    @property
    def pending(self) -> Request | None:
        if not self._held:
            return None
        fields = {**self._held, **self._last_run}
        wanted = fields, self._repeats
        if wanted != self._built_from:
            self._built_from = wanted
            self._newest = _request(fields)
        return None if self._newest is self._confirmed else self._newest

    def hold(self, tag: str, kept: str = "") -> None:
        """Confirm the node's state with this tag. `kept` names the keys in which the program has newer writes."""
        fields = {"id": self.stream_id, "tag": tag}
        if kept:
            fields["kept"] = kept
        self._held = fields

    def note_run(self, last_run: Mapping[str, str]) -> None:
        """Add the result of a watcher's last run to the current receipt, and to later ones."""
        self._last_run = last_run
        self.wake_sender()

    def farewell(self, tag: str) -> Request:
        """Return the last receipt before a move. Without it, the node would take the stream's end for an exit."""
        return _request({"id": self.stream_id, "tag": tag, "state": MOVED})

    def repeat(self) -> None:
        """Send the last receipt again, to show that the program still responds."""
        self._repeats += 1

    def pause_s(self, request: Request, outcome: Outcome) -> float:
        if isinstance(outcome, Response) and outcome.status == 200:
            self._confirmed = request
            self._failures = 0
            try:
                pause_s = max(0.0, min(RETRY_S, float(json.loads(outcome.body)["pause_s"])))
            except ValueError, LookupError, TypeError:
                return RETRY_S
            self.program_count = pause_s * RECEIPTS_PER_S
            return pause_s
        self._failures += 1
        status = outcome.status if isinstance(outcome, Response) else 503
        if status == 409 and self._failures < MISDIRECTED_MAX:
            return MISDIRECTED_RETRY_S
        return RETRY_S if status >= 500 or status in {409, 429} else REFUSED_RETRY_S


def _request(fields: dict[str, str]) -> Request:
    return Request("POST", "/v1/heartbeat", json.dumps(fields).encode(), {"Content-Type": "application/json"})
