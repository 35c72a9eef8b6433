"""The live page below a path of a reverse proxy, with deploy/nginx-prefix.conf."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
import pytest_twisted
from selenium.webdriver.common.keys import Keys

from tests.lab.processes import Process
from tests.lab.proxies import KINDS_OF_UPSTREAMS, NGINX
from tests.lab.sandbox import Node, Sandbox, free_address, request
from tests.support.browser.actions import NEEDS_BROWSER, enter_value, hosts_are, patch, shop, write
from tests.support.browser.chromium import Browser
from tests.support.browser.shop import SHOP
from tests.support.browser.switchboard import Switchboard, row, switch
from tests.support.manual.blocks import ROOT
from tests.support.skips import skip_if_missing
from tests.support.waiting import eventually

pytestmark = NEEDS_BROWSER


@asynccontextmanager
async def proxied(sandbox: Sandbox, node: Node, more_locations: str = "") -> AsyncIterator[str]:
    assert NGINX is not None
    host = free_address()
    directories = "".join(f"{kind}_temp_path {kind};\n" for kind in KINDS_OF_UPSTREAMS)
    location = (ROOT / "deploy/nginx-prefix.conf").read_text("utf-8")
    server = f"server {{ listen {host}:8080; {location.replace('http://127.0.0.1:8080', node.url)} {more_locations} }}"
    configuration = f"pid nginx.pid;\nevents {{}}\nhttp {{ access_log off;\n{directories}{server} }}\n"
    (sandbox.directory / "nginx.conf").write_text(configuration)
    command = [
        NGINX,
        "-p",
        str(sandbox.directory),
        "-e",
        "stderr",
        "-c",
        "nginx.conf",
        "-g",
        "daemon off; master_process off;",
    ]
    nginx = Process("nginx", command, {}, sandbox.directory)
    url = f"http://{host}:8080/onevalue/"

    async def is_up() -> bool:
        return (await request("GET", url)).status == 200

    try:
        await eventually(is_up, 20, f"nginx is up: {nginx.output}")
        yield url
    finally:
        await nginx.kill()


@pytest.mark.without("value-dir")  # with a scalar value, the page would report a stale directory
@pytest_twisted.ensureDeferred
async def test_the_page_works_below_a_path(sandbox: Sandbox, browser: Browser) -> None:
    skip_if_missing(None if NGINX else "install Debian's package nginx")
    nodes = await sandbox.cluster(2)
    async with proxied(sandbox, nodes[0]) as url:
        browser.open(url)
        await browser.wait_for_text("connection", "live")
        assert browser.script("return getComputedStyle(document.body).borderTopWidth") == "4px"
        await nodes[1].set(43)
        await browser.wait_for_text("value", "43")
        enter_value(browser, "44")
        await write(browser)
        await browser.wait_for_text("value", "44")
        browser.press("u")
        await browser.wait_for_text("diff", "+ 43")
        await write(browser)
        await browser.wait_for_text("value", "43")
        await nodes[0].call("PUT", "/v1/value", json="long " * 5000)
        await browser.wait_for_text("value", "long long")
        await nodes[1].kill()
        await hosts_are(browser, {"n1": "in sync", "n2": "down"})
        browser.script("document.querySelector('#hosts button').click()")
        browser.tab_to("forgetting-go")
        browser.press(Keys.ENTER)
        await hosts_are(browser, {"n1": "in sync"})
        links = browser.script("return [...document.querySelectorAll('#for-programs a')].map((link) => link.href)")
        assert [(await request("GET", link)).status for link in links] == [200, 200, 200]
        assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_the_page_explains_a_missing_slash_and_an_expired_session(sandbox: Sandbox, browser: Browser) -> None:
    skip_if_missing(None if NGINX else "install Debian's package nginx")
    node = await sandbox.node("n1").start()
    locations = f"""
        location = /onevalue-bare {{ proxy_pass {node.url}/; }}
        location /onevalue/v1/ {{ return 302 {node.url}/login; }}
    """
    shows_advice = "return document.body.innerText.includes('ends with a slash')"
    async with proxied(sandbox, node, locations) as url:
        browser.open(url.removesuffix("/") + "-bare")
        assert browser.script(shows_advice)
        browser.open(url.removesuffix("/"))  # the documented location adds the slash
        await browser.wait_for_text("more", "reload the page to sign in")
        assert not browser.script(shows_advice)


@pytest_twisted.ensureDeferred
async def test_a_confirmation_links_to_no_private_address(sandbox: Sandbox, browser: Browser) -> None:
    skip_if_missing(None if NGINX else "install Debian's package nginx")
    node, _ = await shop(sandbox, 2)
    page = Switchboard(browser)
    async with proxied(sandbox, node) as url:
        browser.open(url)
        await page.shows("#headline", "2 of 2 nodes", within_s=20)
        await page.click(switch(".shop.checkout"))
        await node.kill()
        await page.shows("#change-silence", "wait a few seconds", 10)
        await page.lacks("#change-silence a")


async def turn_checkout_off(page, url):
    page.browser.open(url)
    await page.shows("#headline", "2 of 2 nodes", within_s=20)
    await page.click(switch(".shop.checkout"))
    await page.confirm()


def stream_from(node):
    return f"location = /onevalue/v1/live {{ proxy_pass {node.url}/v1/live; proxy_buffering off; }}"


@pytest_twisted.ensureDeferred
async def test_a_receipt_counts_a_write_at_another_node_than_the_stream_s(sandbox, browser):
    skip_if_missing(None if NGINX else "install Debian's package nginx")
    writer, streamer = await shop(sandbox, 2)
    page = Switchboard(browser)
    async with proxied(sandbox, writer, stream_from(streamer)) as url:
        await turn_checkout_off(page, url)
        await patch(streamer, {"pay": {"retries": 9}})
        await page.shows(row(".shop.checkout", ".receipt"), "Saved on 2 of 2 nodes", within_s=20)


@pytest_twisted.ensureDeferred
async def test_a_receipt_counts_no_nodes_beyond_a_partition(sandbox, browser):
    skip_if_missing(None if NGINX else "install Debian's package nginx")
    streamer, _ = await shop(sandbox, 2)
    partitioned = await sandbox.node("n3").start()
    await partitioned.call("PUT", "/v1/value", json=SHOP)
    for retries in range(4, 9):  # they raise the generation above that of the switch
        await patch(streamer, {"pay": {"retries": retries}}, "ack=all")
    page = Switchboard(browser)
    async with proxied(sandbox, partitioned, stream_from(streamer)) as url:
        await turn_checkout_off(page, url)
        await page.shows(row(".shop.checkout", ".receipt"), "Saved on 1 of 2 nodes")
