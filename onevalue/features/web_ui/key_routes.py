"""The internal route behind the web UI's list of keys."""

from dataclasses import dataclass
from math import inf
from secrets import token_hex

from klein import Klein
from twisted.internet.defer import DeferredLock
from twisted.internet.interfaces import IReactorTime
from twisted.web.iweb import IRequest

from onevalue.common.scheduling.scheduler import TimeSlices
from onevalue.document.paths import (
    Path,
    PathError,
    path_of,
)
from onevalue.features.schedules.described_forecasts import DescribedForecasts
from onevalue.features.schedules.forecast import has_future
from onevalue.features.web_ui.feed.row_updates import Batch, RowUpdates
from onevalue.features.web_ui.rows.key_rows import Rows
from onevalue.store.journal.journal import Journal
from onevalue.store.state import State
from onevalue.store.store import Store
from onevalue.web.key_facts.flag_list import FlagList
from onevalue.web.key_facts.last_writes import RETRY_AFTER_S, LastWrites
from onevalue.web.key_facts.schema_annotations import Annotations
from onevalue.web.openapi.builders import OBJECT, response
from onevalue.web.requests import text as query_text
from onevalue.web.responses import respond_json
from onevalue.web.router import Level, operation
from onevalue.writing.validation.schema import Schema
from onevalue.writing.writer import Writer


@dataclass(frozen=True, slots=True)
class _Listed:
    state: State
    schema: Schema | None
    log: RowUpdates
    until: float

    def is_valid(self, state: State, schema: Schema | None, now: float) -> bool:
        return state is self.state and schema is self.schema and now < self.until


class KeyRoutes:
    app = Klein()

    def __init__(
        self, *, clock: IReactorTime, store: Store, writer: Writer, journal: Journal, forecasts: DescribedForecasts
    ) -> None:
        self._forecasts = forecasts
        self._clock = clock
        self._store = store
        self._writer = writer
        self._last_writes = LastWrites(clock, journal)
        self._flag_list = FlagList(clock=clock, store=store, writer=writer, journal=journal)
        self._lock = DeferredLock()
        self._listed: _Listed | None = None

    @app.route("/v1/page/keys", methods=["GET"])
    @operation(Level.READ, "listRows", "Internal: list the page's rows", success=response("the rows", OBJECT))
    async def list_rows(self, request: IRequest) -> bytes:
        """Respond with the next rows after the cursor `since`. A first request may name a `key` that it needs.

        `onevalue flag` sends only `key`, and gets the rows of `FlagList`. A request with neither gets all rows.
        """
        key = query_text(request.args, "key")
        try:
            first = path_of(key or ".")
        except PathError:  # the web UI says that there is no such key
            first = ()
        cursor = query_text(request.args, "since")
        if cursor is None and key is not None:
            rows = await self._flag_list.rows(first, self._forecast_field)
            return respond_json(request, {"groups": [{"rows": rows}]})
        async with self._lock:
            listed = await self._update_rows()
        is_strict = self._writer.voters is not None or listed.state.is_strict
        slices = TimeSlices(self._clock)
        if cursor is None:
            batch = await self._all_rows(listed.log, slices)
        else:
            batch = await listed.log.batch(slices, cursor, first)
        return respond_json(request, {"generation": listed.state.generation, "strict": is_strict, **batch._asdict()})

    def _forecast_field(self, state: State, flag: Path) -> dict[str, object]:
        return {"forecast": self._forecasts.of_key(state, flag)} if has_future(state, flag) else {}

    async def _all_rows(self, log: RowUpdates, slices: TimeSlices) -> Batch:
        """Join all batches. A row that changes meanwhile is listed twice."""
        batch = await log.batch(slices, "")
        groups = batch.groups
        while batch.has_more:
            batch = await log.batch(slices, batch.cursor)
            groups += batch.groups
        return batch._replace(groups=groups)

    async def _update_rows(self) -> _Listed:
        state = self._store.current
        clock = self._clock
        old = self._listed
        if old is not None and old.is_valid(state, self._writer.schema, clock.seconds()):
            return old
        slices = TimeSlices(clock)
        until = inf if await self._last_writes.update(state) else clock.seconds() + RETRY_AFTER_S
        await slices.pause_if_due()
        schema = self._writer.schema
        rows = Rows(state, Annotations({} if schema is None else schema.documents), self._last_writes, self._forecasts)
        if old is not None and old.schema is schema and old.log.is_worth_updating(rows):
            log = old.log
            log.update(rows)
        else:
            log = RowUpdates(token_hex(8), rows)
            await log.load(slices)
        self._listed = _Listed(state, schema, log, until)
        return self._listed
