"""`--ofrep-public` with real processes. The site is that of docs/guides/ofrep.md, with its own HAProxy."""

import shutil
import socket
import time
from contextlib import ExitStack, closing

import pytest
import pytest_twisted

import onevalue
from tests.lab.certificates import Authority
from tests.lab.npm import WEB_IMPORTS, node_modules
from tests.lab.processes import Process, environment
from tests.lab.proxies import KINDS_OF_UPSTREAMS, NGINX
from tests.lab.sandbox import free_address, request
from tests.lab.secured_processes import ADMIN, AS_ADMIN, READER, tls_node, token_file
from tests.support.browser.chromium import CHROMEDRIVER, CHROMIUM, Browser
from tests.support.flags.ofrep import FLAGS
from tests.support.manual.blocks import blocks_of
from tests.support.project.manifests import DEPLOY
from tests.support.skips import skip_if_missing
from tests.support.waiting import at_once, eventually, until

TIMEOUT_S = 30.0
PAGE = """
<p id="checkout">loading</p>
<script type="module">
import { ProviderEvents } from '@openfeature/web-sdk';
const userId = location.search.slice(1);
const output = document.getElementById('checkout');
window.shown = [];
for (const event of [ProviderEvents.Ready, ProviderEvents.Error, ProviderEvents.ConfigurationChanged]) {
  OpenFeature.addHandler(event, () => {
    const { value, errorCode } = OpenFeature.getClient().getBooleanDetails('shop.checkout', true);
    output.textContent = errorCode ? 'default' : value;
    shown.push(output.textContent);
  });
}
window.polls = [];
const realFetch = fetch;
window.fetch = async (...parts) => {
  const poll = { time: Date.now() / 1000, shown: output.textContent, status: 0 };
  polls.push(poll);
  const response = await realFetch(...parts);
  poll.status = response.status;
  return response;
};
RECIPE
</script>
"""


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


def block_with(text):
    [code] = [block.code for block in blocks_of("docs/guides/ofrep.md") if text in block.code]
    return code


def secured_node(sandbox, authority, name, **keywords):
    tokens = token_file(sandbox, f"write {ADMIN}", f"read {READER}")
    options = ["--token-file", str(tokens), "--ca-file", str(authority.file)]
    node = tls_node(sandbox, authority, name, options=options, **keywords)
    node.options += ["--ofrep-public", authority.pair(f"{name}-public", "*.flags.example").endpoint(node.host, 8017)]
    return node


async def switch(node, *, on):
    value = {"shop": {"checkout": on, "browser_flags": ["checkout"]}}
    response = await node.call("PUT", "/v1/value?ack=all&timeout=20", json=value, headers=AS_ADMIN)
    assert response.status == 200, response.body


def with_addresses(text, addresses):
    for number, address in enumerate(addresses, 1):
        text = text.replace(f"n{number}.flags.example", address)
    return text


class Site:
    """nginx with the page, and HAProxy between it and the nodes. `backups` has the addresses that nginx also knows."""

    def __init__(self, stack, directory, authority, nodes, backups):
        self._stack = stack
        self._directory = directory
        self._host = free_address()
        self.url = f"http://{self._host}:8000"
        self._configure_proxy(nodes)
        self._start_nginx(authority, backups)

    def _configure_proxy(self, nodes):
        text = (DEPLOY / "haproxy-local.cfg").read_text().replace("127.0.0.1", self._host).replace("8080", "8443")
        (self._directory / "haproxy.cfg").write_text(with_addresses(text, [node.host for node in nodes]))

    def _start_nginx(self, authority, backups):
        root = self._directory / "site"
        root.mkdir()
        (root / "node_modules").symlink_to(node_modules())
        recipe = block_with("new OFREPWebProvider").replace("10000", "1000")
        (root / "index.html").write_text(WEB_IMPORTS + PAGE.replace("RECIPE", recipe))
        text = with_addresses(block_with("upstream").replace("127.0.0.1", self._host), backups)
        text = text.replace("# your site's other settings", f"listen {self._host}:8000; root {root};")
        text = text.replace("/etc/ssl/certs/ca-certificates.crt", str(authority.file))
        text += "".join(f"{kind}_temp_path {kind};" for kind in KINDS_OF_UPSTREAMS)
        text += "access_log off; types { text/html html; text/javascript js; }"
        main = "daemon off; master_process off; pid nginx.pid; error_log stderr; events {}"
        (self._directory / "nginx.conf").write_text(f"{main} http {{ {text} }}")
        self._run(NGINX, "-p", str(self._directory), "-c", "nginx.conf")

    def _run(self, *command):
        environ = environment(self._directory)
        return self._stack.enter_context(closing(Process(command[0], command, environ, self._directory)))

    async def start_proxy(self):
        proxy = self._run(shutil.which("haproxy"), "-db", "-f", "haproxy.cfg")

        async def serves_flags():
            proxy.assert_running()
            return (await request("POST", self.url + FLAGS)).status == 200

        await eventually(serves_flags, TIMEOUT_S, "the site serves flags")
        return proxy


async def shown_after_one_poll(browser, tab, since_s):
    """Return what a tab showed when its second poll after that time began. Polls never overlap."""
    browser.show_tab(tab)

    def polls():
        return [poll for poll in browser.script("return polls") if poll["time"] > since_s]

    async def has_polled_twice():
        return len(polls()) >= 2

    await eventually(has_polled_twice, TIMEOUT_S, "two polls")
    return polls()[1]["shown"]


@pytest_twisted.ensureDeferred
async def test_every_visitor_gets_a_kill_switch_within_one_poll(sandbox, stack):
    if not (CHROMIUM and CHROMEDRIVER and NGINX and shutil.which("haproxy")):
        skip_if_missing("install Debian's packages chromium, chromium-driver, nginx and haproxy")
    authority = Authority.new(sandbox.directory / "tls")
    first = await secured_node(sandbox, authority, "n1").start()
    others = [secured_node(sandbox, authority, name, join=[first.host]) for name in ("n2", "n3")]
    await at_once(*(node.start() for node in others))
    await switch(first, on=True)
    site = Site(stack, sandbox.directory, authority, [first, *others], backups=[free_address()] * 3)
    proxy = await site.start_proxy()
    browser = stack.enter_context(closing(Browser(sandbox.directory / "chromium")))

    async def visit(user, expected):
        tab = browser.open_tab(f"{site.url}/?{user}")
        await browser.wait_for_text("checkout", expected, TIMEOUT_S)
        return tab

    for user in ("returns-during", "returns-after"):
        await visit(user, "true")
    browser.close_tabs()

    tabs = [await visit("ann", "true") for _ in range(8)]
    await switch(first, on=False)
    switched_s = time.time()
    for tab in tabs:
        assert await shown_after_one_poll(browser, tab, switched_s) == "false"
    await shown_after_one_poll(browser, tabs[0], time.time())
    statuses = [poll["status"] for poll in browser.script("return polls")]
    assert statuses[-2] == 304
    browser.close_tabs()

    await proxy.kill()
    tabs = [await visit("is-new", "default"), await visit("returns-during", "true")]
    await site.start_proxy()
    recovered_s = time.time()
    for tab in tabs:
        assert await shown_after_one_poll(browser, tab, recovered_s) == "false"
    await visit("returns-after", "false")
    assert set(browser.script("return shown")) == {"false"}


@pytest_twisted.ensureDeferred
async def test_an_open_tab_uses_its_default_once_its_flag_is_removed_or_private(sandbox, stack):
    if not (CHROMIUM and CHROMEDRIVER and NGINX):
        skip_if_missing("install Debian's packages chromium, chromium-driver and nginx")
    authority = Authority.new(sandbox.directory / "tls")
    node = await secured_node(sandbox, authority, "n1").start()
    await switch(node, on=False)
    site = Site(stack, sandbox.directory, authority, [], backups=[node.host] * 3)
    browser = stack.enter_context(closing(Browser(sandbox.directory / "chromium")))
    tab = browser.open_tab(f"{site.url}/?ann")
    for others in ({}, {"sale": True}):  # without others, the response has no flags at all
        public = {"checkout": False, **others, "browser_flags": ["checkout", *others]}
        private = {**public, "browser_flags": [*others]}
        removed = {**others, "browser_flags": [*others]}
        for shop, expected in ((public, "false"), (private, "default"), (public, "false"), (removed, "default")):
            headers = {**AS_ADMIN, "If-Match": "*"}
            assert (await node.call("PUT", "/v1/value", json={"shop": shop}, headers=headers)).status == 200
            assert await shown_after_one_poll(browser, tab, time.time()) == expected, shop


@pytest_twisted.ensureDeferred
async def test_the_site_serves_flags_without_its_haproxy_and_two_nodes(sandbox, stack):
    skip_if_missing(None if NGINX else "install Debian's package nginx")
    authority = Authority.new(sandbox.directory / "tls")
    node = await secured_node(sandbox, authority, "n3").start()
    await switch(node, on=True)
    frozen = free_address()
    stack.enter_context(socket.create_server((frozen, 8017)))
    site = Site(stack, sandbox.directory, authority, [], backups=[free_address(), frozen, node.host])

    async def has_started():
        return (sandbox.directory / "nginx.pid").exists()

    await eventually(has_started, TIMEOUT_S, "nginx has started")
    for _ in range(3):
        assert (await request("POST", site.url + FLAGS)).status == 200


@pytest_twisted.ensureDeferred
async def test_programs_and_the_page_work_while_the_port_is_full(sandbox, stack):
    """More visitors connect than the node may open files."""
    authority = Authority.new(sandbox.directory / "tls")
    node = await secured_node(sandbox, authority, "n1", prefix=["prlimit", "--nofile=400"]).start()
    visitor_count = 500
    for _ in range(visitor_count):
        stack.enter_context(socket.create_connection((node.host, 8017), TIMEOUT_S))

    async def has_refused_the_rest():
        figures = (await node.call("GET", "/v1/status", headers=AS_ADMIN)).json()["ofrep_public"]
        return figures["clients_max"] + figures["clients_refused"] == visitor_count

    await eventually(has_refused_the_rest, TIMEOUT_S, "the port is full")
    await switch(node, on=True)
    nodes = onevalue.Nodes([node.url], token=READER, ca_file=str(authority.file))
    flags = nodes.watch(cache_dir=sandbox.directory)
    stack.callback(flags.stop)
    assert flags.enabled("shop.checkout")
    await switch(node, on=False)
    until(lambda: not flags.enabled("shop.checkout", default=True), TIMEOUT_S, "the program has the switch")
    assert b"checkout" in (await node.call("GET", "/v1/page/keys", headers=AS_ADMIN)).body
    await node.stop()
    assert "did not stop" not in node.output
    assert "Traceback" not in node.output
