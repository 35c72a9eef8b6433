"""Evaluate the shipped alert rules with promtool."""

import json
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path

from tests.support.skips import skip_if_missing

RULES = Path(__file__).parents[2] / "deploy/prometheus-alerts.yml"


def check_alerts(directory: Path, series: Mapping[str, str], expected: list[str]) -> None:
    """Assert that exactly these alerts fire after six minutes. Each series has one value per minute."""
    skip_if_missing(None if shutil.which("promtool") else "no promtool: install Debian's package prometheus")
    query = {
        "expr": 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
        "eval_time": "6m",
        "exp_samples": [{"labels": labels, "value": 1} for labels in expected],
    }
    inputs = [{"series": name, "values": values} for name, values in series.items()]
    test = {"interval": "1m", "input_series": inputs, "promql_expr_test": [query]}
    file = directory / "alerts-test.yml"
    file.write_text(json.dumps({"rule_files": [str(RULES)], "tests": [test]}))
    subprocess.run(["promtool", "test", "rules", str(file)], timeout=60, check=True)
