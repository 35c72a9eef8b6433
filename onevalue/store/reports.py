"""Reports from programs on whether they could apply a value, and descriptions of rollout steps."""

from dataclasses import dataclass

from onevalue.document.values import Value
from onevalue.store.crdt.rebasing import is_promoted
from onevalue.store.stage import is_same_stage
from onevalue.store.state import State, shortened

REASON_SIZE_MAX = 120
"""Maximum bytes that a node keeps of a report's failure reason, which must fit in a query response."""

EVERYWHERE = "on all hosts"  # the description of a rollout's last step, which gives the new value to all hosts


@dataclass(frozen=True, slots=True)
class Report:
    """A program's report on whether it could apply a value.

    Attributes:
        etag: the value's tag, as in the ETag of /v1/value.json.
        reason: why applying the value failed; "" on success.
        is_anonymous: whether the caller presented no valid token although the node uses tokens. Not sent to peers.
        binds_later_rollouts: whether the report also counts for a rollout that reaches this host later. Not sent.
    """

    etag: str
    ok: bool
    reason: str = ""
    is_anonymous: bool = False
    binds_later_rollouts: bool = True

    def to_json(self) -> dict[str, Value]:
        return {"etag": self.etag, "ok": self.ok, "reason": self.reason}


def report_from_json(obj: object) -> Report | None:
    """Parse the output of `Report.to_json` from another node; None if it is malformed."""
    match obj:
        case {"etag": str(etag), "ok": bool(ok), "reason": str(reason)}:
            return Report(etag, ok, shortened(reason, REASON_SIZE_MAX))
    return None


def fails_on(state: State, host: str, report: Report | None) -> bool:
    """Return whether a report is a failure, and concerns the value that this host's programs currently read."""
    return report is not None and not report.ok and state.on(host).value_tag == report.etag


def step_between(old: State | None, new: State) -> str:
    """Describe a write's rollout step: "on 2 hosts", "on all hosts" or "taken back". Return "" for other writes."""
    before, stage = None if old is None else old.stage, new.stage
    if stage is not None:
        return "" if is_same_stage(before, stage) else f"on {len(stage.on)} host{'s' * (len(stage.on) != 1)}"
    if old is None or before is None:
        return ""
    return EVERYWHERE if is_promoted(before, old.value, new.value) else "taken back"
