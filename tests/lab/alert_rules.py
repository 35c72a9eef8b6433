"""Evaluate the shipped alert rules with promtool."""

import json
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path

from tests.support.skips import skip_if_missing

RULES = Path(__file__).parents[2] / "deploy/prometheus-alerts.yml"
HELD_MINUTES = 16  # longer than the delay of any alert
TIME_MAX_S = 120


def skip_without_promtool() -> None:
    skip_if_missing(None if shutil.which("promtool") else "no promtool: install Debian's package prometheus")


def check_alerts(directory: Path, series: Mapping[str, str], expected: list[str], minutes: int = 6) -> None:
    """Assert that exactly these alerts fire after some minutes. Each series has one value per minute."""
    skip_without_promtool()
    firing = 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
    file = directory / "alerts-test.json"
    assert _query_returns(firing, expected, series, minutes, file), file.with_suffix(".log").read_text("utf-8")


def would_fire(alert, nodes, directory):
    """Return whether an alert fires if the nodes' metrics stay as they are."""
    series = {}
    for node in nodes:
        series.update(_steady_series(node))
    firing = f'group(ALERTS{{alertname="{alert}", alertstate="firing"}})'
    return _query_returns(firing, ["{}"], series, HELD_MINUTES, directory / f"{alert}.json")


def _steady_series(node):
    for line in node.request("GET", "/metrics").text.splitlines():
        if line.startswith("onevalue_"):
            series, _, value = line.rpartition(" ")
            name, _, labels = series.removesuffix("}").partition("{")
            target = f'job="onevalue",instance="{node.name}"'
            yield f"{name}{{{target},{labels}}}", " ".join([value] * (HELD_MINUTES + 1))


def _query_returns(expression, expected, series, minutes, file):
    """Return whether a query gives exactly the expected label sets. Keep the test in `file`, beside its log."""
    samples = [{"labels": labels, "value": 1} for labels in expected]
    query = {"expr": expression, "eval_time": f"{minutes}m", "exp_samples": samples}
    inputs = [{"series": name, "values": values} for name, values in series.items()]
    test = {"interval": "1m", "input_series": inputs, "promql_expr_test": [query]}
    file.write_text(json.dumps({"rule_files": [str(RULES)], "tests": [test]}), "utf-8")
    command = ["promtool", "test", "rules", file]
    with file.with_suffix(".log").open("w") as log:
        done = subprocess.run(command, stdout=log, stderr=log, timeout=TIME_MAX_S, check=False)
    return done.returncode == 0
