"""The `status` subcommand: a six-line summary of the fleet and this node, or every detail with `--all`.

Piped output has both the summary and the details, because scripts search for lines in either. It keeps the labels and
the order of earlier releases, so only a terminal gets clearer ones. Fleet health comes from `/v1/fleet`, and the rest
from `/v1/status`.
"""

import argparse
import shlex
import time
from collections.abc import Mapping, Sequence
from shutil import get_terminal_size
from typing import TextIO

from onevalue.cli.connection_options import add_node_options, nodes_to_inspect
from onevalue.cli.output.terminal import Style, node_noun, styled, write_json
from onevalue.cli.status.fleet import NAMED_MAX, SETTLE_TIME_S, FleetReport, fleet_of
from onevalue.cli.status.urls import with_url_problems
from onevalue.cli.subcommand import CELL_SHOWN_MAX, Exit, Subcommand, cell, json_text, pairs, utc
from onevalue.cli.writes.ttl import override_lines
from onevalue.client.responses import Document, document_of
from onevalue.common.errors import RemoteProtocolError
from onevalue.common.protocol.usage_report import RECENT_S
from onevalue.common.text.durations import ago, span, time_left
from onevalue.common.text.escaping import ellipsized
from onevalue.common.text.wording import abridged, and_more, first_few
from onevalue.document.diffs import clipped
from onevalue.document.paths import command_for, path_text
from onevalue.flags.shapes import rule_around
from onevalue.store.ramp_steps import flag_of_target
from onevalue.store.rollout_stage import and_replicas, plain

CHECK_TIME_S = 5.0  # how long `--check` waits for all hosts to be in sync, so that a slow host does not page anyone
STALE_SWITCHES_SHOWN_MAX = 3
UNKNOWN_FLAGS_SHOWN_MAX = 5
FOLDED_MIN = 2  # fewer routine overrides are listed like any other

DEPARTED_SHOWN_MAX = 5

LABEL_WIDTH = 9
NEXT_LINE = "\n" + " " * LABEL_WIDTH  # continues the text of a label

NOT_EXPOSED = "no port of this node is open to other hosts without a key or token"
HIDDEN_FROM_OFREP = "OFREP omits these keys, because they look like misplaced audiences. To serve one, rename it"
PUBLIC_REFUSALS = {
    "clients_refused": "with the port full",
    "overloaded": "under overload",
    "withheld": "while flags were withheld",
    "malformed": "malformed, slow or too large",
}

JOURNAL_LABELS = {"behind": "commit_pending"}  # a healthy node also waits a while before it saves addresses and clocks


def add_status_options(parser: argparse.ArgumentParser) -> None:
    parser.description = """\
Show the cluster's health, the document and its author, which nodes are in sync, and what is exposed.

  onevalue status                    a summary; in a pipe, the details follow
  onevalue status --all              the summary, the programs, and every detail of this node
  onevalue status --check            one line for cron or monitoring

With several URLs, all are queried, and the first node that responds reports.

With --check, the exit status is 0 if healthy, 1 if this node has a problem or does not respond, and 6 if
only other nodes have problems, or a conflict is unresolved (see `onevalue dismiss --help`)."""
    parser.add_argument(
        "--all", action="store_true", help="show every detail: applications, programs, disk, traffic, gossip, ..."
    )
    parser.add_argument("--check", action="store_true", help="print one line, and report health in the exit status")
    add_node_options(parser)


def status(options: argparse.Namespace, out: TextIO, _err: TextIO) -> int:
    nodes = nodes_to_inspect(options)
    outcomes = nodes.survey()
    url, response = nodes.find("/v1/status")
    document = document_of(response)
    if outcomes:
        document = {**document, "url": url}
    fleet = fleet_of(nodes, CHECK_TIME_S if options.check else SETTLE_TIME_S, programs=not options.check)
    fleet = with_url_problems(fleet, url, outcomes)
    document = {**document, "health": fleet.document["health"]}
    if "warnings" in fleet.document:
        document = {**document, "warnings": fleet.document["warnings"]}
    if options.json:
        write_json({**document, "programs": fleet.document.get("programs")}, out)
    elif options.all and out.isatty():
        _write_all(document, fleet, out)
    elif options.all:
        out.write(_details({**document, **_program_details(fleet)}))
    elif options.check:
        out.write(f"{_health(fleet, out)}\n")
    elif out.isatty():
        _write_summary(_terminal_summary(document, fleet, out), out)
    else:
        lines = _piped_summary(document, fleet, out)
        _write_summary(lines, out)
        out.write(_details({name: fact for name, fact in document.items() if name not in lines}))
    return fleet.exit if options.check else Exit.DONE


def _write_summary(lines: Mapping[str, str], out: TextIO) -> None:
    out.writelines(f"{styled(name.ljust(LABEL_WIDTH), Style.FAINT, out)}{text}\n" for name, text in lines.items())


def _write_all(document: Document, fleet: FleetReport, out: TextIO) -> None:
    """Write the summary, the programs and then the node's internals, for a terminal."""
    width = get_terminal_size().columns
    _write_summary(_terminal_summary(document, fleet, out), out)
    for heading, rows in (
        ("Programs that lack the value", fleet.lacking_programs()),
        ("Applications", fleet.applications),
    ):
        if rows:
            out.write(f"\n{heading}:\n")
            out.writelines(f"    {row}\n" for row in rows)
    internals = {name: fact for name, fact in document.items() if name not in {"health", "warnings"}}
    if isinstance(journal := internals.get("journal"), dict):
        internals["journal"] = {JOURNAL_LABELS.get(name, name): fact for name, fact in journal.items()}
    out.write(f"\nDetails of {cell(document.get('name'))}:\n")
    out.write(_details(internals, width))


def _details(document: Document, width: int | None = None) -> str:
    shown = dict(document)
    state = shown.get("state")
    if isinstance(state, dict) and isinstance(state.get("time"), int | float):
        when = utc(state["time"])
        shown["state"] = f"{_value(state)}, tag {cell(state.get('tag'))}, by {cell(state.get('origin'))} at {when}"
    if "warnings" in shown:
        shown["warnings"] = _warnings(document)
    if "expiries" in shown:
        shown["expiries"] = [f"{expiry['subject']}: {utc(expiry['expires'])}" for expiry in document["expiries"]]
    return pairs(shown, width)


def _warnings(document: Document) -> list[str]:
    lines = []
    for warning in document.get("warnings") or ():
        clauses = filter(None, (warning["text"], warning["mend"]))
        lines.append("; ".join(map(cell, clauses)))
    return lines


def _program_details(fleet: FleetReport) -> dict[str, object]:
    """Return the rows for the count of programs, those that lack the value, and the applications."""
    if not fleet.program_count:
        return {}
    rows: dict[str, object] = {"programs": [*fleet.program_count.split("; "), *fleet.lacking_programs("member")]}
    if fleet.applications:
        rows["applications"] = fleet.applications
    return rows


def _terminal_summary(document: Document, fleet: FleetReport, out: TextIO) -> dict[str, str]:
    """Return the summary's lines by label, for a person."""
    state = _state_of(document)
    overrides, ramps = _overrides_and_ramps(document, fleet)
    exposure = [cell(sentence) for sentence in document.get("exposure") or []]

    lines = {"health": _health(fleet, out, NEXT_LINE)}
    lines |= _labelled("fix", _all_remedies(fleet))
    lines |= _labelled("warning", _warnings(document))
    lines["value"] = _value(state, get_terminal_size().columns - LABEL_WIDTH)
    if "value" not in state:
        lines["value"] += ", too long to show here. To read it: onevalue get"
    lines["changed"] = _changed(document.get("changed") or state)
    lines |= _rollout(document, fleet, "node")
    lines |= ramps
    lines |= _labelled("override", _folded(overrides, time.time()))
    lines |= _conflicts_and_stale_switches(document)
    if hidden := document.get("hidden_from_ofrep"):
        lines |= _labelled("hidden", [*map(cell, hidden), HIDDEN_FROM_OFREP])
    lines["nodes"] = _hosts(document, fleet)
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


def _piped_summary(document: Document, fleet: FleetReport, out: TextIO) -> dict[str, str]:
    """Return the summary's lines by label, for a script. The labels and their order are promised."""
    state = _state_of(document)
    overrides, ramps = _overrides_and_ramps(document, fleet)

    lines = {"health": _health(fleet, out)}
    if remedies := _remedies(fleet):
        lines["mend"] = "; ".join(remedies)
    lines["value"] = _value(state)
    lines["changed"] = _changed(document.get("changed") or state)
    lines |= _rollout(document, fleet, node_noun(out))
    lines |= _labelled("for now", override_lines(overrides, time.time()))
    lines |= _conflicts_and_stale_switches(document)
    lines["hosts"] = _hosts(document, fleet)
    lines["node"] = _this_node(document)
    lines["open"] = _exposure(document.get("exposure") or [])
    if fleet.cluster:
        lines["cluster"] = fleet.cluster
    if fleet.program_count:
        lines["programs"] = fleet.program_count
    return lines | ramps | _unknown_flags(document)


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


def _state_of(document: Document) -> Document:
    state = document.get("state")
    if not isinstance(state, dict):
        raise RemoteProtocolError("invalid response: the state is missing")
    return state


def _public_port(figures: Document) -> str:
    """Any visitor can cause a refusal, so refusals fail no health check."""
    clients = f"{cell(figures.get('clients'))} of {cell(figures.get('clients_max'))} connections"
    text = f"{clients} at {cell(figures.get('address'))}"
    refusals = [f"{cell(figures[event])} {why}" for event, why in PUBLIC_REFUSALS.items() if figures.get(event)]
    if refusals:
        text += f"{NEXT_LINE}refused since this node started: {', '.join(refusals)}"
    return text


def _this_node(document: Document) -> str:
    uptime = span(document.get("uptime_s"))
    return f"{cell(document.get('name'))}, version {cell(document.get('version'))}, up for {uptime}"


def _conflicts_and_stale_switches(document: Document) -> dict[str, str]:
    conflicts = conflict_lines(document.get("lost") or [], time.time())
    return _labelled("lost", conflicts) | _stale_switches(document.get("left_off") or [], time.time())


def _overrides_and_ramps(document: Document, fleet: FleetReport) -> tuple[list[Document], dict[str, str]]:
    """Return the overrides that people have set, and the lines for those of ramps."""
    overrides = []
    ramp_lines = []
    for override in document.get("temporary") or []:
        if "ramp_percent" in override:
            ramp_lines.append(_ramp_line(override, fleet, time.time()))
        else:
            overrides.append(override)
    return overrides, _labelled("ramp", ramp_lines)


def _ramp_line(step: Document, fleet: FleetReport, now: float) -> str:
    path = tuple(step["names"])
    flag = cell(path_text(path[:-2]))
    if rule := rule_around(path):
        flag = f"{cell(path_text(flag_of_target(rule)))} (rule {cell(rule[-1])})"
    fallback = cell(step.get("back", 0)).removesuffix("%")
    return (
        f"{flag} is at {cell(step['ramp_percent'])}%, by {_who(step)}.{_ramp_pause(fleet)}"
        f" If the command has died, it falls back to {fallback}% in {time_left(max(0.0, step['until'] - now))}"
    )


def _ramp_pause(fleet: FleetReport) -> str:
    """Return a sentence about the nodes that a ramp may wait for. Only the ramp's command knows whether it does."""
    members = fleet.document.get("members", ())
    down = [cell(member.get("name")) for member in members if member.get("condition") == "down"]
    if not down:
        return ""
    if len(down) == 1:
        return f" It may be waiting for {down[0]}, which is down."
    return f" It may be waiting for the {len(down)} nodes that are down."


def _folded(overrides: Sequence[Document], now: float) -> list[str]:
    """Describe the overrides, with one line for all routine ones, so that they cannot hide a kill switch."""
    routine = [override for override in overrides if override.get("routine")]
    if len(routine) < FOLDED_MIN:
        return override_lines(overrides, now)
    lines = override_lines([override for override in overrides if not override.get("routine")], now)
    first = utc(min(override["until"] for override in routine))
    summary = f"{len(routine)} names are in audiences temporarily, the first until {first}"
    return [*lines, f"{summary}. To list them: onevalue status --all"]


def _remedies(fleet: FleetReport) -> list[str]:
    # Prefer this host's remedies: if it is partitioned, for example, its view of the others is unreliable.
    first = [problem for problem in fleet.problems if problem.here and problem.remedy] or fleet.problems
    return list(dict.fromkeys(problem.remedy for problem in first if problem.remedy))


def _all_remedies(fleet: FleetReport) -> list[str]:
    """Return the remedy of each problem. A node that may be partitioned does not advise removing the others."""
    if fleet.is_alone:
        return _remedies(fleet)
    return list(dict.fromkeys(problem.remedy for problem in fleet.problems if problem.remedy))


def _health(fleet: FleetReport, out: TextIO, separator: str = "; ") -> str:
    if not fleet.problems:
        return styled("healthy", Style.GOOD, out)
    why = separator.join(problem.text for problem in fleet.problems)
    if all(problem.waits for problem in fleet.problems):
        return styled(f"not yet healthy: {why}", Style.WARNING, out)
    return styled(f"not healthy: {why}", Style.BAD, out)


def _value(state: Document, length_max: int = CELL_SHOWN_MAX) -> str:
    """Return the truncated value, or its size if the node omitted it."""
    if "value" not in state:
        return f"{cell(state.get('value_size'))} bytes"
    return ellipsized(json_text(plain(state["value"])), length_max)


def _changed(state: Document) -> str:
    when, author, message = (state.get(name) for name in ("time", "author", "message"))
    if not state.get("generation") or not isinstance(when, int | float):
        return "never: this is the initial value"
    if not when and not state.get("origin"):  # that route carries only a value and a generation
        return "at an unknown time, through /notify"
    node = cell(state.get("origin"))
    by = cell(author) if author else node
    where = "" if by == node or by.endswith(f"@{node}") else f" on {node}"
    why = f": {cell(message)}" if message else ""
    return f"{utc(when)} ({ago(time.time() - when)}) by {by}{where}{why}"


def _rollout(document: Document, fleet: FleetReport, noun: str) -> dict[str, str]:
    on = (document.get("rollout") or {}).get("on")
    if on is None:
        return {}
    # Without an id, the stage is the last write, whose message is already on the line above.
    since = _changed(document["rollout"].get("started") or {**document["state"], "message": None})
    command = "To roll it back: onevalue rollout --back"
    replicas = and_replicas(document["rollout"].get("replicas", 0))
    return {"rollout": f"on {len(on)} of {fleet.expected} {noun}s{replicas} since {since}. {command}"}


def conflict_lines(conflicts: Sequence[Document], now: float) -> list[str]:
    """Describe each overwritten change, with the command that restores it."""
    lines = []
    for conflict in conflicts:
        when = conflict.get("time")
        if not isinstance(when, int | float):
            continue
        key = cell(conflict.get("path"))
        differences = conflict.get("diff") or ()
        lost = clipped(_json_of(conflict, "value")) or ("its removal" if conflict.get("removed") else "a long value")
        winner = clipped(_json_of(conflict, "stands")) or "nothing"
        if differences:
            lost = "a change"
            winner = "another value"
        outcome = f"{_who(conflict.get('by') or {})} concurrently set it to {cell(winner)}"
        restore = "To restore it"
        if until := conflict.get("hidden_until"):
            outcome += f" in an override. The change takes effect when that ends, at {utc(until)}"
            restore = "To restore it now, which ends the override"
        command = conflict.get("command")
        history = f"To find it, on {cell(conflict.get('origin'))}: onevalue history {shlex.quote(key)}"
        lines.append(f"{key}: {cell(lost)} by {_who(conflict)} ({ago(now - when)}); {outcome}.")
        lines += [f"    {cell(line)}" for line in differences]
        lines.append(f"{restore}: {cell(command)}" if command else history)
    return lines


def _stale_switches(switches: Sequence[Document], now: float) -> dict[str, str]:
    """Describe each stale switch (a key set to false days ago), with the command that turns it back on."""
    lines = []
    for switch in switches[:STALE_SWITCHES_SHOWN_MAX]:
        path = tuple(map(str, switch.get("names") or ()))
        when = switch.get("time")
        message = switch.get("message")
        if isinstance(when, int | float):
            summary = f"{cell(path_text(path))} since {utc(when)} ({ago(now - when)}) by {_who(switch)}"
            why = f": {cell(message)}" if message else ""
            lines.append(f"{summary}{why}. To turn it on: {cell(command_for({path: 'true'}))}")
    if rest := and_more(len(switches) - STALE_SWITCHES_SHOWN_MAX, "and {} more"):
        lines.append(rest)
    return _labelled("off", lines)


def _labelled(name: str, lines: Sequence[str]) -> dict[str, str]:
    return {name: NEXT_LINE.join(lines)} if lines else {}


def _json_of(document: Document, name: str) -> str:
    return json_text(document[name]) if name in document else ""


def _who(document: Document) -> str:
    """Return `ann on web-1`."""
    author = document.get("author")
    origin = document.get("origin")
    where = f" on {cell(origin)}" if origin and not str(author).endswith(f"@{origin}") else ""
    return f"{cell(author or 'someone')}{where}"


def _hosts(document: Document, fleet: FleetReport) -> str:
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


def _exposure(exposure: Sequence[str]) -> str:
    """Summarize what other hosts can access without a token or a key, on one line for a pipe."""
    short = "; ".join(cell(sentence).partition(": ")[0] for sentence in exposure)
    summary = short or "nothing to other hosts without authentication"
    if any("onevalue init" in sentence for sentence in exposure):
        summary += ". To secure it: onevalue init"
    return summary


STATUS = Subcommand(add_status_options, status)
