"""Run the shipped alert rules on the metrics of real nodes."""

import json
import subprocess

from tests.support.project.manifests import DEPLOY

HELD_MINUTES = 16  # longer than the delay of any alert


def would_fire(alert, nodes, directory):
    """Return whether an alert fires if the nodes' metrics stay as they are."""
    query = {
        "expr": f'group(ALERTS{{alertname="{alert}", alertstate="firing"}})',
        "eval_time": f"{HELD_MINUTES}m",
        "exp_samples": [{"labels": "{}", "value": 1}],
    }
    series = [each for node in nodes for each in _series_of(node)]
    test = {"interval": "1m", "input_series": series, "promql_expr_test": [query]}
    file = directory / f"{alert}.json"
    file.write_text(json.dumps({"rule_files": [str(DEPLOY / "prometheus-alerts.yml")], "tests": [test]}), "utf-8")
    with (directory / "promtool.log").open("a") as log:
        done = subprocess.run(["promtool", "test", "rules", file], stdout=log, stderr=log, timeout=120, check=False)
    return done.returncode == 0


def _series_of(node):
    for line in node.request("GET", "/metrics").text.splitlines():
        if line.startswith("onevalue_"):
            series, _, value = line.rpartition(" ")
            name, _, labels = series.removesuffix("}").partition("{")
            target = f'job="onevalue",instance="{node.name}"'
            yield {"series": f"{name}{{{target},{labels}}}", "values": " ".join([value] * (HELD_MINUTES + 1))}
