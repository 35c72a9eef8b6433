"""From a real node's certificate to `status`, its metrics, and the alerts that promtool derives from them."""

import pytest_twisted

from tests.lab.alert_rules import check_alerts
from tests.lab.certificates import Authority
from tests.lab.sandbox import Sandbox
from tests.lab.secured_processes import tls_node
from tests.support.waiting import eventually

TICKET = '{alertname="OneValueExpiresSoon", severity="ticket"}'
PAGE = '{alertname="OneValueHostUnhealthy", severity="page"}'


def steady(metrics: str) -> dict[str, str]:
    """Return series in which a scrape's values about health stay the same."""
    series = {}
    for line in metrics.splitlines():
        if line.startswith(("onevalue_expiry", "onevalue_troubles")):
            name, value = line.rsplit(" ", 1)
            series[name] = f"{float(value):f}x6"
    return series


@pytest_twisted.ensureDeferred
async def test_an_expiry_opens_a_ticket_and_then_pages_until_the_renewal(sandbox: Sandbox) -> None:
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
        check_alerts(sandbox.directory, steady((await node.call("GET", "/metrics")).body.decode()), alerts)
