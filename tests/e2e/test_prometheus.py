"""Prometheus discovers the nodes through `GET /v1/targets`, configured as in docs/operations/monitoring.md."""

import json
import shutil
import subprocess

import pytest
from twisted.internet.threads import deferToThread

from tests.lab.sandbox import Sandbox
from tests.support.manual.blocks import ROOT
from tests.support.skips import skip_if_missing
from tests.support.waiting import ensure_deferred

pytestmark = pytest.mark.clients

TIME_MAX_S = 60


@ensure_deferred
async def test_prometheus_finds_all_nodes_by_one_of_them(sandbox: Sandbox) -> None:
    promtool = shutil.which("promtool")
    if promtool is None:
        skip_if_missing("no promtool: install Debian's package prometheus")
    one, two = await sandbox.cluster(2)
    [example] = [
        block
        for block in (ROOT / "docs/operations/monitoring.md").read_text().split("```")
        if block.startswith("yaml\n") and "http_sd_configs" in block
    ]
    file = sandbox.directory / "prometheus.yml"
    file.write_text(example.removeprefix("yaml\n").replace("http://10.0.0.1:8080", one.url))
    done = await deferToThread(
        subprocess.run,
        [str(promtool), "check", "service-discovery", "--timeout=3s", str(file), "onevalue"],
        capture_output=True,
        timeout=TIME_MAX_S,
        check=False,
    )
    assert done.returncode == 0, done
    found = [each["labels"] for each in json.loads(done.stdout)]
    assert sorted((each["node"], each["__address__"], each["instance"]) for each in found) == [
        (node.name, f"{node.host}:8080", f"{node.host}:8080") for node in (one, two)
    ]


ALERT_CASES = [
    # The series that are 1, after how many minutes, and all alerts that fire then.
    (['onevalue_programs_refused{kind="known"}'], 0, {}),
    (['onevalue_programs_refused{kind="known"}'], 1, {"OneValueProgramRefused": "page"}),
    (
        ['onevalue_programs_refused{kind="known"}', 'onevalue_troubles{where="here"}'],
        20,
        {"OneValueProgramRefused": "page"},
    ),
    (
        ['onevalue_programs_refused{kind="unknown"}', 'onevalue_troubles{where="elsewhere"}'],
        20,
        {"OneValueUnknownProgramRefused": "ticket", "OneValueFleetUnhealthy": "ticket"},
    ),
    (['onevalue_expiry_near{kind="token"}'], 5, {"OneValueExpiresSoon": "ticket"}),
    (['onevalue_expiry_near{kind="certificate"}'], 5, {"OneValueExpiresSoon": "ticket"}),
]


def rule_test(series, minutes, alerts):
    inputs = [{"series": name.replace("{", '{job="j",instance="n1",'), "values": "1+0x30"} for name in series]
    samples = [{"labels": f'{{alertname="{name}",severity="{level}"}}', "value": 1} for name, level in alerts.items()]
    firing = 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
    check = {"expr": firing, "eval_time": f"{minutes}m", "exp_samples": samples}
    return {"interval": "1m", "input_series": inputs, "promql_expr_test": [check]}


def test_exactly_the_expected_alerts_fire(tmp_path) -> None:
    promtool = shutil.which("promtool")
    if promtool is None:
        skip_if_missing("no promtool: install Debian's package prometheus")
    tests = [rule_test(*case) for case in ALERT_CASES]
    file = tmp_path / "tests.yml"
    file.write_text(json.dumps({"rule_files": [str(ROOT / "deploy/prometheus-alerts.yml")], "tests": tests}))
    subprocess.run([str(promtool), "test", "rules", str(file)], timeout=TIME_MAX_S, check=True)
