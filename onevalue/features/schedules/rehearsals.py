"""Make the writes that a confirmation or a dry run would send, without committing them, and compare the forecasts."""

from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import replace

from onevalue.common.errors import OneValueError
from onevalue.common.types import Generation
from onevalue.document.paths import Path, leaves, patched
from onevalue.document.values import VALUE_SIZE_MAX, Value, parse_value
from onevalue.features.schedules.described_forecasts import DescribedForecasts, Fields
from onevalue.flags.switching import with_switches
from onevalue.store.crdt.local_writes import Intent
from onevalue.store.crdt.stamps import Override
from onevalue.store.state import State
from onevalue.web.context import Context
from onevalue.writing.options import WriteOptions

_FORCED = WriteOptions(force=True)  # The preview itself reports a refusal.


class Rehearsals:
    """Each method returns the result of `of_change`. A write that even `force` cannot make has no forecast."""

    def __init__(self, context: Context, forecasts: DescribedForecasts) -> None:
        self._context = context
        self._forecasts = forecasts

    async def of_text(self, state: State, key: Path, text: str, author: str, for_s: float) -> list[Fields]:
        """`text` is a merge patch from `onevalue flag`, or empty for the key's future as it is."""
        if not text:
            return self._forecasts.of_change(state, state, key)
        patch = with_switches(parse_value(text.encode(), VALUE_SIZE_MAX), state.value, state.newest)
        return await self.of_patches(state, key, [patch], author, for_s)

    async def of_patches(
        self, state: State, key: Path, patches: Sequence[Value], author: str, for_s: float
    ) -> list[Fields]:
        """Only the last patch has the TTL."""
        *permanent, last = patches
        with suppress(OneValueError):
            after = state
            for patch in permanent:
                after = await self._patch(after, patch, WriteOptions(author=author, force=True))
            after = await self._patch(after, last, WriteOptions(author=author, force=True, for_s=for_s))
            return self._forecasts.of_change(state, after, key)
        return []

    async def _patch(self, base: State, patch: Value, options: WriteOptions) -> State:
        named = [key for key, _ in leaves(patch) if key]
        return await self._context.writer.dry_run(base).change(lambda value: patched(value, patch), options, named)

    async def of_ending(self, state: State, key: Path, overrides: Collection[Override]) -> list[Fields]:
        with suppress(OneValueError):
            after = await self._context.writer.dry_run(state).end_overrides(overrides, _FORCED)
            return self._forecasts.of_change(state, after, key)
        return []

    async def of_document(self, state: State, document: Value, undone_tag: str | None, for_s: float) -> list[Fields]:
        """With `undone_tag`, the document results from an undo, which may also restore overrides."""
        with suppress(OneValueError):
            if undone_tag is None:
                after = await self._context.writer.dry_run(state).write(document, replace(_FORCED, for_s=for_s))
                return self._forecasts.of_change(state, after)
            found = (await self._context.undo.propose(undone_tag)).at(self._context.wall_clock())
            draft = State(Generation(0), found.value)
            intent = Intent(for_s=for_s, restores=found.layers)
            after = await self._context.writer.dry_run(found.current).derive(lambda _: draft, _FORCED, intent)
            return self._forecasts.of_change(found.current, after)
        return []
