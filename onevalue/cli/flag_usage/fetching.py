"""Fetch what programs check from the node that has just responded. A failure never fails a command."""

from collections.abc import Sequence
from typing import Final
from urllib.parse import urlencode

from onevalue.client.blocking.nodes import Nodes
from onevalue.client.plans import Request
from onevalue.client.responses import Response, document_of
from onevalue.common.errors import ClientError, RemoteProtocolError, UnreachableError
from onevalue.common.protocol.usage_report import USAGE_PATH
from onevalue.features.usage.lookup import Usage
from onevalue.features.usage.notes import (
    SUBJECTS_MAX,
    Subject,
    notes_without_reports,
    subject_in,
    subjects_of,
    usage_notes,
)
from onevalue.features.usage.responses import parse_usage
from onevalue.flags.export.exported_document import Export
from onevalue.flags.export.exported_flag import ExportedFlag
from onevalue.flags.review.change_review import Review
from onevalue.flags.review.findings import Finding

AFTER_WRITE_TIME_MAX_S: Final = 0.3
TIME_MAX_S: Final = 2.0
QUERY_LENGTH_MAX: Final = 2000  # for more names, the command reads all


def notes_on_change(review: Review, nodes: Nodes, *, is_written: bool) -> list[Finding]:
    subjects = subjects_of(review)
    try:
        return _notes_on(subjects, nodes, is_written=is_written)
    except UnreachableError as error:
        return notes_without_reports(subjects, str(error), is_written=is_written)


def notes_on_flag(flags: Export, flag: ExportedFlag, nodes: Nodes) -> list[Finding]:
    """Raise UnreachableError if the node provides no reports."""
    return _notes_on([subject_in(flags, flag)], nodes, is_written=False)


def _notes_on(subjects: Sequence[Subject], nodes: Nodes, *, is_written: bool) -> list[Finding]:
    if not subjects:
        return []
    names = [name for subject in subjects[:SUBJECTS_MAX] for name, _ in subject.names.of(subject.flag)]
    usage = fetch_usage(nodes, names, AFTER_WRITE_TIME_MAX_S if is_written else TIME_MAX_S)
    return usage_notes(usage, subjects, is_written=is_written)


def fetch_usage(nodes: Nodes, names: Sequence[str] = (), time_max_s: float = TIME_MAX_S) -> Usage:
    """Raise UnreachableError if the node does not respond with the reports."""
    query = urlencode([("name", name) for name in dict.fromkeys(names)])
    path = f"{USAGE_PATH}?{query}" if 0 < len(query) <= QUERY_LENGTH_MAX else USAGE_PATH
    outcome = nodes.send(nodes.urls[0], Request("GET", path), time_max_s - nodes.timeout_s)
    if not isinstance(outcome, Response):
        raise UnreachableError(outcome.reason)
    if outcome.status >= 500:
        raise UnreachableError(f"status {outcome.status}")
    try:
        return parse_usage(document_of(outcome))
    except (ClientError, RemoteProtocolError) as error:
        raise UnreachableError(str(error)) from None
