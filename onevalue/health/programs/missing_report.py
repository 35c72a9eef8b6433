"""Describe the missing programs, for counts, problems and warnings. programs/missing.py decides which are missing."""

from collections.abc import Sequence
from typing import Final

from onevalue.common.monitoring.problems import NAMED_MAX, Problem, SharedProblem
from onevalue.common.text.durations import coarse_duration
from onevalue.common.text.wording import and_more, first_few
from onevalue.health.node_status import SharedLosses
from onevalue.programs.dismissals import dismiss_command
from onevalue.programs.missing import ALARM_AFTER_S, Missing
from onevalue.programs.streams.records import REFUSED, Ending
from onevalue.programs.tally import Tally

_EVENTS: Final = {
    Ending.CLOSED: "several hosts behind {peer} disconnected together",
    Ending.FAILED: "{member} went down",
    Ending.STOPPED: "{member} stopped",
    Ending.ENDED: "{member} disconnected it",
    Ending.DROPPED: "{member} disconnected it for not reading",
    Ending.SILENT: "its host went silent",
}


def reason_for(program: Missing, now: float) -> str:
    """Such as "has not been seen since m1 went down, 40 s ago"."""
    stream = program.stream
    if stream.tag == REFUSED:
        return f"is refused by {stream.member}, because it has no valid token"
    peer = stream.address or stream.member
    event = _EVENTS[stream.ending or Ending.FAILED].format(member=stream.member, peer=peer)
    ago = coarse_duration(now - stream.ended_s) or "a few seconds"
    reason = f"has not been seen since {event}, {ago} ago"
    if not program.is_certain:
        return f"{reason} (it may have returned)"
    if program.may_have_ended:
        return f"{reason} (it may have ended)"
    if _may_be_moving(program, now):
        return f"{reason} (it may still get changes from its standby stream)"
    return reason


def _may_be_moving(program: Missing, now: float) -> bool:
    """Only our clients send a process id. They confirm what a standby has delivered once they have moved."""
    stream = program.stream
    is_node_gone = stream.ending in {Ending.FAILED, Ending.STOPPED}
    return bool(stream.process) and is_node_gone and now - stream.ended_s < ALARM_AFTER_S


def tally_of(missing: Sequence[Missing], now: float) -> Tally:
    if not missing:
        return Tally()
    worst = max(missing, key=_urgency)
    have = sum(program.lacking_s is None for program in missing)
    return Tally(missing=len(missing), missing_have=have, unseen=f"{worst.stream.program} {reason_for(worst, now)}")


def problems_of(missing: Sequence[Missing], now: float, *, here: bool) -> list[Problem]:
    """Return one problem for all alarming programs, if there are any."""
    alarming = [program for program in missing if program.is_alarming]
    if not alarming:
        return []
    worst = max(alarming, key=_urgency)
    others = and_more(len(alarming) - 1, "; {} more missing")
    text = f"program {worst.stream.program} lacks the value, and {reason_for(worst, now)}{others}"
    return [Problem(text, _remedy(worst.stream.name), here)]


def losses_of(missing: Sequence[Missing], now: float, uptime_s: float) -> SharedLosses | None:
    if not missing:
        return None
    tally = tally_of(missing, now)
    alarming = sum(program.is_alarming for program in missing)
    return SharedLosses(int(uptime_s), tally.missing, tally.missing_have, alarming, tally.unseen)


def reported_problems(member: str, losses: SharedLosses) -> list[Problem]:
    """Return a problem if that member knows of an alarming program."""
    if not losses.alarming:
        return []
    detail = losses.unseen or "it is missing"
    return [Problem(f"{member} reports a program that lacks the value: {detail}", _remedy("NAME"), here=False)]


def proxy_warning(suspects: Sequence[Missing], *, is_shared: bool) -> Problem:
    streams = [program.stream for program in suspects]
    names = sorted({stream.name for stream in streams})
    peers = sorted({stream.address or stream.member for stream in streams})
    text = (
        f"programs behind {first_few(peers, NAMED_MAX)} disconnected together,"
        f" and may have ended or lost their proxy: {first_few(names, NAMED_MAX)}"
    )
    remedy = f"check that proxy and its certificate. If they were stopped on purpose: {dismiss_command(names[0])}"
    return SharedProblem(text, remedy) if is_shared else Problem(text, remedy)


def _remedy(name: str) -> str:
    return (
        "make sure that the program can reach a node that is up, and restart it only if it needs another address;"
        " `onevalue status --all` lists such programs."
        f" If it is gone: {dismiss_command(name)}"
    )


def _urgency(program: Missing) -> tuple[bool, bool, float]:
    return program.is_alarming, program.lacking_s is not None, -program.stream.ended_s
