"""The page as the on-call uses it: many links, a phone, a strict browser, and colleagues who write meanwhile."""

import pytest_twisted

from tests.lab.secured_processes import ADMIN, secured
from tests.support.browser.actions import CONNECTIONS_PER_HOST, NEEDS_BROWSER, patch, shop, value_of
from tests.support.browser.shop import RULES
from tests.support.browser.switchboard import Switchboard, row, switch

pytestmark = NEEDS_BROWSER

BLOCK_SITE_DATA = """
    for (const name of ["localStorage", "sessionStorage"])
      Object.defineProperty(window, name, { get() { throw new DOMException("denied", "SecurityError"); } });
"""


@pytest_twisted.ensureDeferred
async def test_pages_in_the_back_forward_cache_release_their_connections(sandbox, browser):
    [node], page = await shop(sandbox), Switchboard(browser)
    for number in range(CONNECTIONS_PER_HOST + 1):
        browser.driver.get(f"{node.url}/?key=.shop.checkout&link={number}")
        await page.shows(switch(".shop.checkout"))
    browser.driver.back()
    await patch(node, {"shop": {"checkout": False}})
    await page.shows(f"{switch('.shop.checkout')}[aria-checked=false]")


@pytest_twisted.ensureDeferred
async def test_the_editor_of_a_flag_keeps_a_concurrent_kill_switch(sandbox, browser):
    [node], page = await shop(sandbox), Switchboard(browser)
    browser.open(node.url)
    await page.click(row(".shop.flags.menu", ".name"))
    await page.click("#key-edit")
    await page.shows("#change-diff", "stays as it is")
    await patch(node, {"shop": {"flags": {"menu": {"state": "DISABLED"}}}})
    page.fill("#change-text", page.get("#change-text", "value").replace("25", "30").replace("\n", ""))
    await page.confirm("25 → 30")
    targeting = {"fractional": [["on", 30], ["off", 75]]}
    assert (await value_of(node))["shop"]["flags"]["menu"] == RULES | {"state": "DISABLED", "targeting": targeting}


@pytest_twisted.ensureDeferred
async def test_signing_in_and_writing_need_no_site_data(sandbox, browser):
    node, page = await secured(sandbox, f"write {ADMIN}\n"), Switchboard(browser)
    try:
        browser.open_tab("about:blank")
        browser.driver.execute_cdp_cmd("Page.addScriptToEvaluateOnNewDocument", {"source": BLOCK_SITE_DATA})
        browser.driver.get(node.url)
        await page.sign_in(ADMIN)
        await page.click(switch(".shop.checkout"))
        page.fill("#change-author", "ann")
        await page.confirm("true → false")
        assert browser.console_errors() == []
    finally:
        browser.close_tabs()


@pytest_twisted.ensureDeferred
async def test_a_phone_shows_switches_first_and_can_jump_to_a_team(sandbox, browser):
    [node], page = await shop(sandbox), Switchboard(browser)
    await patch(node, {"shop": {"checkout": False}}, "for=600")
    browser.open(node.url, 390, touch=True)
    await page.shows(switch(".pay.refunds"))
    assert browser.script("return document.querySelector('.key').getBoundingClientRect().bottom < innerHeight")
    assert not browser.shown("add")
    await page.tap("#tools-toggle")
    await page.shows("#add")
    page.choose("#teams", "pay")
    await page.lists(".pay.refunds", ".pay.retries")
