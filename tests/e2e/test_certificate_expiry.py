"""From a real node's certificate to `status`, its metrics, and the alerts that promtool derives from them."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.lab.certificates import Authority
from tests.lab.sandbox import Sandbox
from tests.lab.secured_processes import tls_node
from tests.support.manual.blocks import ROOT
from tests.support.skips import skip_if_missing
from tests.support.waiting import ensure_deferred, eventually

pytestmark = pytest.mark.clients

TICKET = '{alertname="OneValueExpiresSoon", severity="ticket"}'
PAGE = '{alertname="OneValueHostUnhealthy", severity="page"}'


def check_alerts(directory: Path, metrics: str, expected: list[str]) -> None:
    """Assert that exactly these alerts fire once the metrics have stayed the same for six minutes."""
    series = []
    for line in metrics.splitlines():
        if line.startswith(("onevalue_expiry", "onevalue_troubles")):
            name, value = line.rsplit(" ", 1)
            series.append({"series": name, "values": f"{float(value):f}x6"})
    query = {
        "expr": 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
        "eval_time": "6m",
        "exp_samples": [{"labels": labels, "value": 1} for labels in expected],
    }
    test = {"interval": "1m", "input_series": series, "promql_expr_test": [query]}
    file = directory / "alerts-test.yml"
    file.write_text(json.dumps({"rule_files": [str(ROOT / "deploy/prometheus-alerts.yml")], "tests": [test]}))
    subprocess.run(["promtool", "test", "rules", str(file)], timeout=60, check=True)


@ensure_deferred
async def test_an_expiry_opens_a_ticket_and_then_pages_until_the_renewal(sandbox: Sandbox) -> None:
    skip_if_missing(None if shutil.which("promtool") else "no promtool: install Debian's package prometheus")
    authority = Authority.new(sandbox.directory)
    node = await tls_node(sandbox, authority, "n1").start()

    async def install(days: float) -> None:
        before = (await node.call("GET", "/v1/status")).json()["expiries"]
        authority.pair("n1", node.host, days=days)  # it has been valid for ten days
        node.process.signal("HUP")

        async def is_loaded() -> bool:
            return (await node.call("GET", "/v1/status")).json()["expiries"] != before

        await eventually(is_loaded, 30, "the certificate is loaded")

    for days, alerts in [(0.4, [TICKET]), (0.05, [TICKET, PAGE]), (0.9, [])]:
        await install(days)
        status = (await node.call("GET", "/v1/status")).json()
        assert ("warnings" in status) == (TICKET in alerts)
        assert ("certificate of n1 expires" in str(status["health"])) == (PAGE in alerts)
        assert (await node.call("GET", "/readyz")).status == 200
        check_alerts(sandbox.directory, (await node.call("GET", "/metrics")).body.decode(), alerts)
