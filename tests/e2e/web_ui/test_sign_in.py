"""Signing in to the page with each kind of token."""

import pytest_twisted

from tests.lab.sandbox import Sandbox
from tests.lab.secured_processes import ADMIN, AS_ADMIN, READER, issue, secured
from tests.support.browser.actions import NEEDS_BROWSER, violations
from tests.support.browser.chromium import Browser
from tests.support.browser.shop import SHOP
from tests.support.browser.switchboard import Switchboard, row, switch

pytestmark = NEEDS_BROWSER

STORED = "return JSON.stringify([document.cookie, localStorage, location.href])"


@pytest_twisted.ensureDeferred
async def test_the_page_offers_what_the_token_allows(sandbox: Sandbox, browser: Browser) -> None:
    node, page = await secured(sandbox, f"write {ADMIN} ann\nread {READER}\n"), Switchboard(browser)
    scoped, staged = await issue(node, "storefront", write=[".shop"]), await issue(node, "ci", rollout=[".shop"])
    browser.open(node.url)
    await page.shows("#headline", "requires a token")
    assert browser.focused() == "gate-token"
    assert not browser.shown("for-programs")  # a link sends no token
    assert violations(browser) == []
    await page.sign_in("not-a-header-…")  # if it were stored, no request could be sent any more
    assert "not-a-header" not in browser.script(STORED)
    await page.sign_in("wrong-token-of-tests")
    await page.shows("#gate-why", "unknown")
    await page.click("#gate-stay")
    await page.sign_in(READER)
    await page.shows("#user", "read-only")
    await page.shows(row(".shop.rps"))
    assert all(map(page.is_locked, (switch(".shop.checkout"), row(".shop.rps", "input"), "#add", "#edit")))
    assert READER not in browser.script(STORED)
    await page.click("#sign-out")
    await page.sign_in(staged)
    await page.shows(row(".shop.checkout", ".control[title*=rollout]"))
    assert page.is_locked(switch(".shop.checkout"))
    await page.click("#sign-out")
    await page.sign_in(scoped)
    await page.shows("#user", "storefront")
    await page.shows("#switches .group-head", "shop")  # before pay
    await page.click(switch(".shop.checkout"))
    assert not browser.shown("change-author")
    await page.confirm()
    await page.shows(row(".shop.checkout", ".last"), "storefront")
    assert all(map(page.is_locked, (switch(".pay.refunds"), row(".pay.retries", "input"))))
    await node.call("DELETE", "/v1/tokens/storefront", headers=AS_ADMIN)
    await page.shows("#gate-why", "revoked")
    assert not browser.shown("user")
    assert browser.text("why-not") == ""  # the node is fine
    await page.sign_in(ADMIN)
    await page.click(switch(".pay.refunds"))
    await page.confirm()
    await page.shows(row(".pay.refunds", ".last"), "ann")
    await page.click("#history-all")
    await page.shows("#audit-entries li:nth-child(2)", "token storefront revoked")
    await page.lacks("#audit-entries li:nth-child(2) > button")  # a token change cannot be undone
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_the_history_offers_to_undo_only_changes_within_the_scope(sandbox: Sandbox, browser: Browser) -> None:
    node, page = await secured(sandbox, f"write {ADMIN} ann\nread {READER}\n"), Switchboard(browser)
    scoped = await issue(node, "storefront", write=[".shop"])
    browser.open(node.url)
    await page.sign_in(ADMIN)
    for path in (".shop.checkout", ".pay.refunds"):
        await page.click(switch(path))
        await page.confirm()
        await page.shows("#history li:first-child", path[1:])
    await page.click("#sign-out")
    await page.sign_in(scoped)
    await page.shows("#user", "storefront")
    await page.shows("#history li:first-child > button[aria-disabled=true]")
    await page.click("#history li:nth-child(2) > button")
    await page.shows("#undone", "shop.checkout: turned off")
    assert violations(browser) == []
    await page.click("#writing-go")
    await page.lacks("#writing")
    await page.shows(row(".shop.checkout", ".last"), "storefront")
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_tabs_share_a_sign_in(sandbox: Sandbox, browser: Browser) -> None:
    node, page = await secured(sandbox, f"write {ADMIN} ann\n", "--insecure"), Switchboard(browser)
    scoped = await issue(node, "storefront", write=[".shop"])
    browser.open(node.url)
    await page.shows(switch(".shop.checkout"))
    browser.driver.find_element("css selector", switch(".shop.checkout")).click()
    await page.sign_in(scoped)
    await page.shows("#user", "storefront")
    first = browser.driver.current_window_handle
    try:
        browser.open_tab(f"{node.url}/?key=.shop.checkout")
        await page.click(switch(".shop.checkout"))
        await page.shows("#change-go:not([aria-disabled])")
        await node.call("DELETE", "/v1/tokens/storefront", headers=AS_ADMIN)
        browser.script("document.getElementById('change-go').click()")
        await page.shows("#gate-why", "revoked")
        browser.script("document.getElementById('change-cancel').click()")
        await page.sign_in(ADMIN)
        await page.shows("#user", "ann")
        browser.show_tab(first)
        await page.shows("#user", "ann")
    finally:
        browser.close_tabs()
    assert (await node.value())["value"] == SHOP
    assert browser.console_errors() == []
