"""An operator turns a flag off over TLS, while a partition separates the nodes."""

from base64 import b64encode
from contextlib import closing
from hashlib import sha256
from http.client import HTTPConnection
from pathlib import Path
from ssl import VERIFY_X509_STRICT, create_default_context
from typing import Any

import pytest_twisted
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from cryptography.x509 import load_pem_x509_certificate

from tests.lab.certificates import Authority, Pair
from tests.lab.http_client import connect
from tests.lab.network import Host, Network
from tests.lab.sandbox import Node, Sandbox
from tests.lab.secured_processes import ADMIN, AS_ADMIN, token_file
from tests.support.browser.actions import NEEDS_BROWSER
from tests.support.browser.chromium import Browser
from tests.support.browser.switchboard import Switchboard, row, switch
from tests.support.waiting import at_once

pytestmark = NEEDS_BROWSER

PORT = 8443
NOTICED_WITHIN_S = 40
HEALED_WITHIN_S = 60
ON = '{"checkout":true}'
OFF = '{"checkout":false}'


class HostNode(Node):
    """A node that serves HTTPS on a host of the network."""

    authority: Authority

    @property
    def url(self) -> str:
        return f"https://{self.host}:{PORT}"

    def connect(self, timeout_s: float) -> HTTPConnection:
        connection = connect(self.host, self.machine, timeout_s, PORT)
        context = create_default_context(cafile=self.authority.file)
        context.verify_flags &= ~VERIFY_X509_STRICT  # the tests' CA has no key usage
        connection.sock = context.wrap_socket(connection.sock, server_hostname=self.host)
        return connection


class HostBrowser(Browser):
    """A browser on a host of the network.

    The test's thread is there only during each command. A thread or a process that it started there would stay there.
    """

    def __init__(self, host: Host, directory: Path, *flags: str) -> None:
        with host.inside():
            super().__init__(directory, *flags)
        self._host = host
        self._execute = self.driver.execute
        vars(self.driver)["execute"] = self._execute_inside

    def _execute_inside(self, *arguments: Any) -> Any:
        with self._host.inside():
            return self._execute(*arguments)

    def close(self) -> None:
        with self._host.inside():
            super().close()


def trusting(pair: Pair) -> str:
    """Return the flag with which Chromium accepts this certificate, and no other."""
    key = load_pem_x509_certificate(pair.certificate.read_bytes()).public_key()
    digest = sha256(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)).digest()
    return f"--ignore-certificate-errors-spki-list={b64encode(digest).decode()}"


async def turn_off(page: Switchboard, author: str) -> None:
    await page.click("#sign-in")
    await page.sign_in(ADMIN)
    await page.click(switch(".checkout"))
    page.fill("#change-author", author)
    page.fill("#change-reason", "INC-7")
    await page.shows("#change-diff", "true → false")


@pytest_twisted.ensureDeferred
async def test_a_flag_is_turned_off_on_both_sides_of_a_partition(sandbox: Sandbox, network: Network) -> None:
    operator = network.host()
    hosts = [network.host() for _ in range(3)]
    addresses = [host.address for host in hosts]
    authority = Authority.new(sandbox.directory / "tls")
    pair = authority.pair("nodes", *addresses)
    options = ["--cluster-size", "3", "--ca-file", str(authority.file)]
    options += ["--token-file", str(token_file(sandbox, f"write {ADMIN}"))]
    for number, host in enumerate(hosts, 1):
        own = ["--http", pair.endpoint(host.address, PORT), *options]
        node = HostNode(f"n{number}", host.address, sandbox.directory, addresses, own, machine=host)
        node.authority = authority
        sandbox.nodes.append(node)
    lone, *majority = sandbox.nodes

    with closing(HostBrowser(operator, sandbox.directory / "chromium", trusting(pair))) as browser:
        page = Switchboard(browser)
        await at_once(*(node.start() for node in sandbox.nodes))
        await at_once(*(node.sees(dict.fromkeys(("n1", "n2", "n3"), "alive")) for node in sandbox.nodes))
        await lone.call("PUT", "/v1/value?ack=all", body={"checkout": True}, headers=AS_ADMIN)
        browser.open(lone.url, 390, touch=True)
        await page.shows(switch(".checkout"))
        network.partition(hosts[:1], hosts[1:])
        await page.shows("#failover", "reaches no majority", within_s=NOTICED_WITHIN_S)

        await turn_off(page, "ann")
        await page.shows("#change-silence", "may miss most programs")
        await page.confirm()
        await page.shows(row(".checkout", ".receipt"), "Saved on 1 of 3 nodes")
        assert await lone.get() == OFF
        assert await majority[0].get() == ON

        await page.click(f"#failover a[href^='{majority[0].url}']")
        await page.until("location.origin === arguments[0]", majority[0].url)
        await turn_off(page, "bob")
        await page.confirm()
        await page.shows(row(".checkout", ".receipt"), "Saved on 2 of 3 nodes")
        await majority[1].holds(OFF)

        network.heal(hosts[:1], hosts[1:])
        await page.shows(row(".checkout", ".receipt"), "Saved on 3 of 3 nodes", within_s=HEALED_WITHIN_S)
        for author in ("ann", "bob"):
            await page.shows(row(".checkout", ".why"), f"Turned off by {author}", within_s=HEALED_WITHIN_S)
        await at_once(*(node.holds(OFF) for node in sandbox.nodes))
        assert browser.console_errors() == []
