"""Prometheus discovers the nodes through `GET /v1/targets`, configured as in docs/operations/prometheus.md."""

import json
import subprocess

import pytest
import pytest_twisted
from twisted.internet.threads import deferToThread

from tests.lab.alert_rules import check_alerts, skip_without_promtool
from tests.lab.sandbox import Sandbox
from tests.support.manual.blocks import ROOT

TIME_MAX_S = 60


@pytest_twisted.ensureDeferred
async def test_prometheus_finds_all_nodes_by_one_of_them(sandbox: Sandbox) -> None:
    skip_without_promtool()
    one, two = await sandbox.cluster(2)
    [example] = [
        block
        for block in (ROOT / "docs/operations/prometheus.md").read_text().split("```")
        if block.startswith("yaml\n") and "http_sd_configs" in block
    ]
    file = sandbox.directory / "prometheus.yml"
    file.write_text(example.removeprefix("yaml\n").replace("http://10.0.0.1:8080", one.url))
    done = await deferToThread(
        subprocess.run,
        ["promtool", "check", "service-discovery", "--timeout=3s", str(file), "onevalue"],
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
    (["onevalue_programs_possibly_cut_off{}"], 1, {}),
    (["onevalue_programs_possibly_cut_off{}"], 2, {"OneValueProgramsDisconnected": "ticket"}),
    (["onevalue_crash_loops{}"], 20, {"OneValueCrashLoop": "ticket"}),
    (['onevalue_troubles{where="here"}'], 5, {"OneValueHostUnhealthy": "page"}),
    (["onevalue_info{}", "up{}"], 20, {}),
    (['onevalue_expiry_near{kind="token"}'], 5, {"OneValueExpiresSoon": "ticket"}),
    (['onevalue_expiry_near{kind="certificate"}'], 5, {"OneValueExpiresSoon": "ticket"}),
]


@pytest.mark.parametrize(("names", "minutes", "alerts"), ALERT_CASES)
def test_exactly_the_expected_alerts_fire(tmp_path, names, minutes, alerts) -> None:
    series = {name.replace("{", '{job="j",instance="n1",'): "1+0x30" for name in names}
    expected = [f'{{alertname="{name}",severity="{level}"}}' for name, level in alerts.items()]
    check_alerts(tmp_path, series, expected, minutes)


def test_a_crash_loop_hides_no_other_problem(tmp_path) -> None:
    series = {
        'onevalue_crash_loops{job="j",instance="n1"}': "1+0x9",
        'onevalue_troubles{job="j",instance="n1",where="here"}': "1+0x9",
    }
    loop = '{alertname="OneValueCrashLoop",severity="ticket"}'
    check_alerts(tmp_path, series, [loop, '{alertname="OneValueHostUnhealthy",severity="page"}'])


def test_an_urgent_alert_fires_when_discovery_drops_all_nodes(tmp_path) -> None:
    series = {'onevalue_info{job="j",instance="n1"}': "1 1 stale", 'up{job="j",instance="n1"}': "1 1 stale"}
    check_alerts(tmp_path, series, ['{alertname="OneValueAllDown",severity="page"}'])


def test_an_urgent_alert_fires_for_a_stale_program(tmp_path) -> None:
    series = {'onevalue_client_staleness_seconds{job="api",instance="web-1"}': "0+60x9"}
    check_alerts(tmp_path, series, ['{alertname="OneValueProgramStale",severity="page"}'])
