"""What programs report of the value that they read, and what a write does to a stage."""

from dataclasses import dataclass

from onevalue.document.values import Value
from onevalue.store.crdt.rebasing import is_promoted
from onevalue.store.stage import is_same_stage
from onevalue.store.state import State, shortened

REASON_SIZE_MAX = 120
"""Bytes of a reason that a node keeps. It must fit the answer to a query."""

EVERYWHERE = "on all hosts"
"""What the write did that gave the value of a stage to all hosts."""


@dataclass(frozen=True, slots=True)
class Report:
    """What a program says about a value.

    Attributes:
        etag: tag of the value, as in the ETag of /v1/value.json.
        ok: whether the program has applied the value.
        reason: why not; "" if it has.
        is_anonymous: the node has tokens, and the caller presented no valid one. Not sent to other nodes.
    """

    etag: str
    ok: bool
    reason: str = ""
    is_anonymous: bool = False

    def to_json(self) -> dict[str, Value]:
        """Return the report as a JSON object."""
        return {"etag": self.etag, "ok": self.ok, "reason": self.reason}


def report_from_json(obj: object) -> Report | None:
    """Read what `Report.to_json` has made, in the answer of another node; None if it is no report."""
    match obj:
        case {"etag": str(etag), "ok": bool(ok), "reason": str(reason)}:
            return Report(etag, ok, shortened(reason, REASON_SIZE_MAX))
    return None


def fails_on(state: State, host: str, report: Report | None) -> bool:
    """Return whether a host's report is a failure with the value that its programs read now."""
    return report is not None and not report.ok and state.on(host).value_tag == report.etag


def step_between(old: State | None, new: State) -> str:
    """Return what a write did to a stage: "on 2 hosts", "on all hosts" or "taken back"; "" if it did nothing."""
    before, stage = None if old is None else old.stage, new.stage
    if stage is not None:
        return "" if is_same_stage(before, stage) else f"on {len(stage.on)} host{'s' * (len(stage.on) != 1)}"
    if old is None or before is None:
        return ""
    return EVERYWHERE if is_promoted(before, old.value, new.value) else "taken back"
