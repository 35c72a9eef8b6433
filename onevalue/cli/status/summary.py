"""The summary of `status`: a few labelled lines about the fleet, the document and this node."""

import time
from collections.abc import Sequence
from shutil import get_terminal_size
from typing import TextIO

from onevalue.cli.output.terminal import Style, styled
from onevalue.cli.status.document_lines import (
    changed_text,
    conflict_lines,
    dropped_raise_lines,
    folded_overrides,
    ramp_line,
    rollout_lines,
    stale_switch_lines,
    value_text,
)
from onevalue.cli.status.fleet import NAMED_MAX, FleetReport
from onevalue.cli.subcommand import cell, utc
from onevalue.client.responses import Document
from onevalue.common.errors import RemoteProtocolError
from onevalue.common.protocol.usage_report import RECENT_S
from onevalue.common.text.durations import ago, span
from onevalue.common.text.wording import abridged, first_few

UNKNOWN_FLAGS_SHOWN_MAX = 5
DEPARTED_SHOWN_MAX = 5

LABEL_WIDTH = 9

NOT_EXPOSED = "no port of this node is open to other hosts without a key or token"
HIDDEN_FROM_OFREP = "OFREP omits these keys, because they look like misplaced audiences. To serve one, rename it"
DROPPED_REMEDY = "the flag was off, or the raise was held too long. Set the percentage, or run: onevalue dismiss KEY"
PUBLIC_REFUSALS = {
    "clients_refused": "with the port full",
    "overloaded": "under overload",
    "withheld": "while flags were withheld",
    "malformed": "malformed, slow or too large",
}


def write_summary(document: Document, fleet: FleetReport, out: TextIO) -> None:
    """Each line has its label, so that `status | grep override` finds all overrides."""
    for name, text in _lines_by_label(document, fleet, out).items():
        label = styled(name.ljust(LABEL_WIDTH), Style.FAINT, out)
        out.writelines(f"{label}{line}\n" for line in text.split("\n"))


def _lines_by_label(document: Document, fleet: FleetReport, out: TextIO) -> dict[str, str]:
    state = _state_of(document)
    overrides, ramps = _overrides_and_ramps(document, fleet)
    exposure = [cell(sentence) for sentence in document.get("exposure") or []]

    lines = {"health": health_text(fleet, out, "\n")}
    lines |= _labelled("fix", _all_remedies(fleet))
    lines |= _labelled("warning", _warnings(document))
    lines["value"] = value_text(state, get_terminal_size().columns - LABEL_WIDTH)
    if "value" not in state:
        lines["value"] += ", too long to show here. To read it: onevalue get"
    lines["changed"] = changed_text(document.get("changed") or state)
    lines |= _labelled("rollout", rollout_lines(document, fleet))
    lines |= _labelled("ramp", ramps)
    lines |= _labelled("override", folded_overrides(overrides, time.time()))
    lines |= _labelled("lost", conflict_lines(document.get("lost") or [], time.time()))
    if dropped := dropped_raise_lines(document.get("dropped_raises") or []):
        lines |= _labelled("dropped", [*dropped, DROPPED_REMEDY])
    lines |= _labelled("off", stale_switch_lines(document.get("left_off") or [], time.time()))
    if hidden := document.get("hidden_from_ofrep"):
        lines |= _labelled("hidden", [*map(cell, hidden), HIDDEN_FROM_OFREP])
    lines["nodes"] = _nodes(document, fleet)
    if fleet.programs:
        lines["programs"] = fleet.programs
    lines |= _unknown_flags(document)
    if public_port := document.get("ofrep_public"):
        lines["browsers"] = _public_port(public_port)
    lines["node"] = _this_node(document)
    if "url" in document:
        lines["node"] += f", at {cell(document['url'])}"
    not_exposed = f"{NOT_EXPOSED}, except for public flags" if public_port else NOT_EXPOSED
    lines |= _labelled("security", exposure or [not_exposed])
    if fleet.cluster:
        lines["cluster"] = fleet.cluster
    return lines


def _labelled(name: str, lines: Sequence[str]) -> dict[str, str]:
    return {name: "\n".join(lines)} if lines else {}


def _state_of(document: Document) -> Document:
    state = document.get("state")
    if not isinstance(state, dict):
        raise RemoteProtocolError("invalid response: the state is missing")
    return state


def health_text(fleet: FleetReport, out: TextIO, separator: str = "; ") -> str:
    if not fleet.problems:
        return styled("healthy", Style.GOOD, out)
    why = separator.join(problem.text for problem in fleet.problems)
    if all(problem.waits for problem in fleet.problems):
        text, style = f"not yet healthy: {why}", Style.WARNING
    else:
        text, style = f"not healthy: {why}", Style.BAD
    return "\n".join(styled(line, style, out) for line in text.split("\n"))


def _remedies(fleet: FleetReport) -> list[str]:
    # Prefer this host's remedies: if it is partitioned, for example, its view of the others is unreliable.
    first = [problem for problem in fleet.problems if problem.here and problem.remedy] or fleet.problems
    return list(dict.fromkeys(problem.remedy for problem in first if problem.remedy))


def _all_remedies(fleet: FleetReport) -> list[str]:
    """Return the remedy of each problem. A node that may be partitioned does not advise removing the others."""
    if fleet.is_alone:
        return _remedies(fleet)
    return list(dict.fromkeys(problem.remedy for problem in fleet.problems if problem.remedy))


def _warnings(document: Document) -> list[str]:
    lines = []
    for warning in document.get("warnings") or ():
        clauses = filter(None, (warning["text"], warning["mend"]))
        lines.append("; ".join(map(cell, clauses)))
    return lines


def _overrides_and_ramps(document: Document, fleet: FleetReport) -> tuple[list[Document], list[str]]:
    """Return the overrides that people have set, and the lines for those of ramps."""
    overrides = []
    ramp_lines = []
    for override in document.get("temporary") or []:
        if "ramp_percent" in override:
            ramp_lines.append(ramp_line(override, fleet, time.time()))
        else:
            overrides.append(override)
    return overrides, ramp_lines


def _nodes(document: Document, fleet: FleetReport) -> str:
    if fleet.expected > NAMED_MAX:
        headline = fleet.document.get("headline") or {}
        return cell(f"{headline.get('text')} {headline.get('more') or ''}".strip())
    know = "know of the rollout" if document.get("rollout") else "have the value"
    summary = f"{fleet.have} of {fleet.expected} {know}"
    members = sorted(fleet.document.get("members", ()), key=lambda member: -(_departure_time(member) or 0))
    down = []
    left = []
    for member in members:
        name = cell(member.get("name"))
        since = _departure_time(member)
        if member.get("condition") == "down":
            down.append(f"{name} is down{_since(member.get('since'))}")
        elif member.get("condition") == "left" and since is not None:
            left.append(f"{name} left {ago(time.time() - since)}")
    down = abridged(down, DEPARTED_SHOWN_MAX, "{} more down")
    left = abridged(left, DEPARTED_SHOWN_MAX, "{} more left")
    return "; ".join([summary, *down, *left])


def _departure_time(member: Document) -> float | None:
    since = member.get("since")
    return since if isinstance(since, int | float) else None


def _since(when: object) -> str:
    if not isinstance(when, int | float):
        return ""
    return f" since {utc(when)} ({ago(time.time() - when)})"


def _unknown_flags(document: Document) -> dict[str, str]:
    """Code often precedes its flag, so these fail no health check."""
    names = []
    for unknown in document.get("unknown_flags") or ():
        programs = first_few([*map(cell, unknown["programs"])], NAMED_MAX)
        age = f", {ago(unknown['age_s'])}" if unknown["age_s"] > RECENT_S else ""
        names.append(f"{cell(unknown['name'])} ({programs}{age})")
    if not names:
        return {}
    return {"unknown": f"programs check flags that do not exist: {first_few(names, UNKNOWN_FLAGS_SHOWN_MAX)}"}


def _public_port(figures: Document) -> str:
    """Any visitor can cause a refusal, so refusals fail no health check."""
    clients = f"{cell(figures.get('clients'))} of {cell(figures.get('clients_max'))} connections"
    text = f"{clients} at {cell(figures.get('address'))}"
    refusals = [f"{cell(figures[event])} {why}" for event, why in PUBLIC_REFUSALS.items() if figures.get(event)]
    if refusals:
        text += f"\nrefused since this node started: {', '.join(refusals)}"
    return text


def _this_node(document: Document) -> str:
    uptime = span(document.get("uptime_s"))
    return f"{cell(document.get('name'))}, version {cell(document.get('version'))}, up for {uptime}"
