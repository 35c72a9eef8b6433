"""Token files, key files and TLS for nodes that run as processes."""

import base64
import os
from pathlib import Path
from typing import Any

import treq
from twisted.internet.ssl import Certificate
from twisted.web.client import Agent, BrowserLikePolicyForHTTPS, HTTPConnectionPool

from tests.lab.certificates import Authority
from tests.lab.http_client import Response
from tests.lab.sandbox import Node, Sandbox, free_address
from tests.support.browser.shop import SHOP
from tests.support.waiting import PATIENCE, reactor

WRITE, READ, OTHER = "write-token-of-tests", "read-token-of-tests", "another-token-of-tests"
ADMIN, READER = "write-token-of-tests", "read-token-of-tests"
AS_ADMIN = {"Authorization": f"Bearer {ADMIN}"}


def token_file(sandbox: Sandbox, *lines: str) -> Path:
    path = sandbox.directory / "tokens"
    path.write_text("".join(f"{line}\n" for line in lines))
    path.chmod(0o600)
    return path


class TlsNode(Node):
    """A node that serves HTTPS on port 8443."""

    authority: Authority

    @property
    def url(self) -> str:
        return f"https://{self.host}:8443"

    async def call(self, method: str, path: str, **keywords: Any) -> Response:
        root = Certificate.loadPEM(self.authority.file.read_bytes())
        pool = HTTPConnectionPool(reactor, persistent=False)
        agent = Agent(reactor, BrowserLikePolicyForHTTPS(root), connectTimeout=5 * PATIENCE, pool=pool)
        response = await treq.request(method, self.url + path, agent=agent, timeout=5 * PATIENCE, **keywords)
        return Response(response.code, await treq.content(response), response.headers)


def tls_node(
    sandbox: Sandbox, authority: Authority, name: str, pair_for: str | None = None, **keywords: Any
) -> TlsNode:
    """Return a node with a certificate of this authority, for its own address unless `pair_for` is another."""
    host = free_address()
    pair = authority.pair(name, pair_for or host)
    options = ["--http", pair.endpoint(host, 8443), *keywords.pop("options", [])]
    node = TlsNode(name, host, sandbox.directory, options=options, without=sandbox.without, **keywords)
    node.authority = authority
    sandbox.nodes.append(node)
    return node


def new_key() -> str:
    return base64.b64encode(os.urandom(32)).decode()


def key_file(sandbox: Sandbox, *keys: str, mode: int = 0o600) -> str:
    path = sandbox.directory / "keys"
    path.write_text("".join(f"{key}\n" for key in keys))
    path.chmod(mode)
    return str(path)


async def secured(sandbox: Sandbox, tokens: str, *options: str) -> Node:
    file = sandbox.directory / "tokens"
    file.touch(mode=0o600)
    file.write_text(tokens, encoding="ascii")
    node = await sandbox.node("n1", options=["--token-file", str(file), *options]).start()
    await node.call("PUT", "/v1/value", json=SHOP, headers=AS_ADMIN)
    return node


async def issue(node: Node, name: str, **scopes: list[str]) -> str:
    return str((await node.call("POST", "/v1/tokens", json={"name": name, **scopes}, headers=AS_ADMIN)).json()["token"])


def bearer(token: str) -> dict[str, str]:
    return {"Authorization": f"Bearer {token}"}


def assert_silent(sandbox: Sandbox) -> None:
    """Check that no process has printed a token."""
    for token in (WRITE, READ, OTHER):
        assert token not in sandbox.report()
