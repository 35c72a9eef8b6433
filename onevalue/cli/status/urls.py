"""What `status` finds wrong with the URLs that it was given. No node can see these faults."""

import shlex
from collections.abc import Mapping
from dataclasses import replace

from onevalue.cli.status.fleet import FleetReport
from onevalue.cli.subcommand import cell
from onevalue.client.node_choice.policy import is_serving
from onevalue.client.plans import Outcome
from onevalue.client.responses import Response
from onevalue.client.writes.failover import reasons
from onevalue.common.monitoring.problems import Problem
from onevalue.common.text.escaping import escape_controls

_REMEDY = "correct the URL or its DNS name, here and wherever programs get it"


def with_url_problems(fleet: FleetReport, url: str, outcomes: Mapping[str, Outcome]) -> FleetReport:
    """Add the outcomes of probing each URL to the report of `url`. Only a mixture of clusters fails the check."""
    document = dict(fleet.document)
    problems = fleet.problems
    if warnings := [*_minority_view(url, outcomes), *_failed_urls(outcomes)]:
        document["warnings"] = [*warnings, *document.get("warnings", ())]
    if mixture := _mixture_of_clusters(outcomes):
        problems = (mixture, *problems)
        troubles = [{"text": mixture.text, "mend": mixture.remedy, "here": True, "waits": False}]
        troubles += document["health"]["troubles"]
        document["health"] = {**document["health"], "level": "bad", "troubles": troubles}
    return replace(fleet, problems=problems, document=document)


def _minority_view(url: str, outcomes: Mapping[str, Outcome]) -> list[dict[str, str]]:
    """A partitioned node reports the healthy nodes as down, which would send the operator to the wrong hosts."""
    fitness_by_url = {each: outcome.fitness for each, outcome in outcomes.items() if is_serving(outcome)}
    own = fitness_by_url.get(url)
    if own is None:
        return []
    for other, fitness in fitness_by_url.items():
        if fitness is not None and own.should_yield_to(fitness):
            text = f"this report is from {url}, which is partitioned from a working majority"
            remedy = f"for the majority's report: onevalue status --url {shlex.quote(other)}"
            return [{"text": escape_controls(text), "mend": escape_controls(remedy)}]
    return []


def _failed_urls(outcomes: Mapping[str, Outcome]) -> list[dict[str, str]]:
    warnings = []
    for url, outcome in outcomes.items():
        if is_serving(outcome):
            continue
        text = escape_controls(f"cannot use {reasons([(url, outcome)])}")
        warnings.append({"text": text, "mend": f"if its node is healthy, {_REMEDY}"})
    return warnings


def _mixture_of_clusters(outcomes: Mapping[str, Outcome]) -> Problem | None:
    urls_by_name: dict[str, list[str]] = {}
    for url, outcome in outcomes.items():
        if isinstance(outcome, Response) and outcome.cluster_name:
            urls_by_name.setdefault(outcome.cluster_name, []).append(url)
    if len(urls_by_name) <= 1:
        return None
    clusters = [f"{cell(name)} at {', '.join(urls)}" for name, urls in urls_by_name.items()]
    return Problem(f"the URLs lead to different clusters: {' and '.join(clusters)}", _REMEDY, here=True)
