"""Serve the query that dismisses the alarms about a program."""

from collections.abc import Callable, Iterable, Sequence

from twisted.logger import Logger

from onevalue.programs.dismissals import Alarm, decode_dismissal, encode_fields

_log = Logger(namespace="onevalue.features.receipts")


def serve_dismissal(sources: Sequence[Callable[[], Iterable[Alarm]]], payload: bytes) -> bytes:
    dismissal = decode_dismissal(payload)
    if dismissal is None:
        return b""
    outcome = dismissal.apply(alarm for alarms in sources for alarm in alarms())
    if outcome.has_cleared:
        author = dismissal.author or "someone"
        _log.info("{author!r} dismissed the alarms about program {name!r}", author=author, name=dismissal.name)
    return encode_fields(outcome)
