"""Dialogs whose write arrives at the node, although its response does not reach the page."""

import pytest
import pytest_twisted

from tests.support.browser.actions import NEEDS_BROWSER, patch, replace, value_of
from tests.support.browser.rules_page import RulesPage, node_with
from tests.support.browser.switchboard import row, switch

pytestmark = NEEDS_BROWSER

DOCUMENT = {"shop": {"nav": True, "upload_mb": 25}}
LOSE_NEXT_WRITE = """
    const [arrives, staysOffline] = arguments;
    const node = (window.node ??= fetch);
    const fail = () => Promise.reject(new TypeError("Failed to fetch"));
    fetch = async (path, options) => {
      if (!/^v1.(value|undo|page.end)/.test(path) || options.method === "GET") return node(path, options);
      fetch = staysOffline ? fail : node;
      if (arrives) await node(path, options);
      return fail();
    };
"""
RECORD_PREFERENCES = """
    const node = fetch;
    window.applied = [];
    fetch = async (path, options) => {
      const response = await node(path, options);
      applied.push(response.headers.get("Preference-Applied"));
      return response;
    };
"""


@pytest.fixture
def page(browser):
    return RulesPage(browser)


def lose_next_write(browser, *, arrives=True, stays_offline=False):
    browser.script(LOSE_NEXT_WRITE, arrives, stays_offline)


async def enter_exception(page, value, user):
    await page.press("#exceptions-add")
    page.fill("#exception-value", value)
    page.fill("#exception-users", user)
    await page.shows("#change-diff", user)


@pytest_twisted.ensureDeferred
async def test_the_response_to_a_write_has_no_document(sandbox, browser, page):
    node = await node_with(sandbox, DOCUMENT)
    browser.open(f"{node.url}/?key=.shop.upload_mb")
    await enter_exception(page, "500", "acme")
    browser.script(RECORD_PREFERENCES)
    await page.confirm()
    await page.shows(row(".shop.upload_mb"), "Saved")
    assert "return=minimal" in browser.script("return applied")


@pytest_twisted.ensureDeferred
async def test_an_exception_is_saved_once(sandbox, browser, page):
    node = await node_with(sandbox, DOCUMENT)
    browser.open(f"{node.url}/?key=.shop.upload_mb")
    await enter_exception(page, "500", "acme")
    lose_next_write(browser)
    await page.confirm()
    await page.shows(row(".shop.upload_mb"), "Saved")

    await enter_exception(page, "700", "globex")
    page.choose("#change-for", "1 hour")  # which takes two requests
    lose_next_write(browser, stays_offline=True)
    await page.press("#change-go")
    await page.shows("#change-problem", "The outcome is unknown")
    page.record("#change-news")
    browser.script("fetch = node")
    await page.lacks("#change")
    await page.shows("#exceptions", "700 for the user globex")
    assert not any(page.recorded("#change-news"))
    assert sorted((await value_of(node))["shop"]["exceptions"]["upload_mb"].values()) == [500, 700]
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_a_new_flag_an_edit_and_an_undo_are_recognized(sandbox, browser, page):
    node = await node_with(sandbox, DOCUMENT)
    browser.open(node.url)
    await page.press("#add-flag")
    page.fill("#new-name", "cart")
    lose_next_write(browser)
    await page.confirm("shop.cart")
    await page.shows(row(".shop.cart"), "Saved")

    await page.press("#crumbs a")
    await page.press("#edit")
    await page.until("document.getElementById('writing-text').value.includes('25')")
    replace(browser, "25", "30")
    lose_next_write(browser, stays_offline=True)
    await page.press("#writing-go")
    await page.shows("#writing-problem", "The outcome is unknown")
    browser.script("fetch = node")
    await page.lacks("#writing")

    await page.shows("#history li:first-child", "30")
    await page.press("#history li:first-child > button")
    lose_next_write(browser)
    await page.press("#writing-go")
    await page.lacks("#writing")
    assert (await value_of(node))["shop"]["upload_mb"] == 25
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_a_colleague_s_temporary_kill_is_not_taken_for_a_lost_one(sandbox, browser, page):
    node = await node_with(sandbox, DOCUMENT)
    browser.open(node.url)
    await page.press(switch(".shop.nav"))
    lose_next_write(browser, arrives=False)
    await page.press("#change-go")
    await page.shows("#change-problem", "The outcome is unknown")
    await patch(node, {"shop": {"nav": False}}, "for=900")
    await page.shows("#change-news", "Someone has changed this key")
    await page.shows("#change-problem", "The outcome is unknown")
    await page.confirm()
    assert not (await node.call("GET", "/v1/status")).json().get("temporary")
