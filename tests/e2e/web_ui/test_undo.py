"""Undoing a change from the page's history, and with the shortcut."""

import pytest_twisted
from selenium.webdriver.common.keys import Keys

from tests.lab.sandbox import Node, Sandbox
from tests.lab.secured_processes import ADMIN, AS_ADMIN, issue, secured
from tests.support.browser.actions import NEEDS_BROWSER, SMALL_TARGETS, patch, shop, value_of, violations
from tests.support.browser.chromium import Browser
from tests.support.browser.shop import SHOP
from tests.support.browser.switchboard import Switchboard

pytestmark = NEEDS_BROWSER

NEWEST_UNDO = "#audit-entries li:first-child > button"


async def patch_as_admin(node: Node, body: object) -> None:
    assert (await node.call("PATCH", "/v1/value", json=body, headers=AS_ADMIN)).status == 200


@pytest_twisted.ensureDeferred
async def test_the_history_undoes_one_write_of_another_host(sandbox: Sandbox, browser: Browser) -> None:
    writer, viewer = await shop(sandbox, hosts=2)
    page = Switchboard(browser)
    await patch(writer, {"shop": {"checkout": False, "theme": "summer"}})
    browser.open(f"{viewer.url}/?key=.shop.checkout", 390, touch=True)
    await page.shows("#history", "summer")  # the viewer has this state before the next one arrives
    await patch(writer, {"shop": {"rps": 900}})
    await page.shows("#history", "800 → 900")
    await page.click(NEWEST_UNDO)
    await page.shows("#undone", "shop.checkout: turned off")
    await page.shows("#undo-note", "also reverts shop.theme,")
    await page.click("#writing-go")
    await page.shows("#audit-entries li", "Turned on", within_s=10)
    assert await value_of(viewer) == {**SHOP, "shop": {**SHOP["shop"], "rps": 900}}
    assert (browser.script(SMALL_TARGETS), browser.overflow()) == ([], 0)
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_the_shortcut_does_not_undo_a_colleagues_kill(sandbox: Sandbox, browser: Browser) -> None:
    [node] = await shop(sandbox)
    page = Switchboard(browser)
    await patch(node, {"shop": {"checkout": False}})
    browser.open(node.url)
    await page.shows("#history", "checkout")
    browser.press("u")
    await page.shows("#undo-note", "This would turn on shop.checkout.")
    await page.until("performance.now() > arguments[0] + 1000", browser.script("return performance.now()"))
    assert page.is_locked("#writing-go")  # also after the delay that guards against a double click


@pytest_twisted.ensureDeferred
async def test_an_undo_leaves_a_second_kill_alone(sandbox: Sandbox, browser: Browser) -> None:
    [node] = await shop(sandbox)
    page = Switchboard(browser)
    await patch(node, {"shop": {"checkout": False}})
    await patch(node, {"shop": {"checkout": False}})
    browser.open(f"{node.url}/?view=history")
    await page.click("#audit-entries li:nth-child(2) > button")
    await page.shows("#writing-news", "wrote .shop.checkout again")
    assert "Set the key" not in browser.script("return document.getElementById('writing-news').textContent")
    assert page.is_locked("#writing-go")


@pytest_twisted.ensureDeferred
async def test_a_row_keeps_the_focus_and_explains_that_it_is_too_old(sandbox: Sandbox, browser: Browser) -> None:
    [node] = await shop(sandbox, options=["--history-max", "10"])
    page = Switchboard(browser)
    await patch(node, {"shop": {"checkout": False}})
    browser.open(f"{node.url}/?view=history")
    await page.shows(NEWEST_UNDO)
    browser.script("document.querySelector(arguments[0]).focus()", NEWEST_UNDO)
    for number in range(30):  # more than a page
        await patch(node, {"pay": {"retries": 10 + number}})
    await page.shows("#audit-entries li", "38 → 39", within_s=10)
    browser.press(Keys.ENTER)
    await page.shows("#undone", "shop.checkout: turned off")
    await page.shows("#writing-news", "too old to undo")
    await page.shows("#writing-news", "set the key back yourself")
    assert page.is_locked("#writing-go")


@pytest_twisted.ensureDeferred
async def test_a_scoped_token_is_offered_only_its_own_changes(sandbox: Sandbox, browser: Browser) -> None:
    node = await secured(sandbox, f"write {ADMIN} ann\n")
    page = Switchboard(browser)
    scoped = await issue(node, "storefront", write=[".shop"])
    await patch_as_admin(node, {"shop": {"checkout": False}})
    await patch_as_admin(node, {"pay": {"refunds": False}})
    browser.open(f"{node.url}/?view=history")
    await page.sign_in(scoped)
    await page.shows("#user", "storefront")
    for undo in (NEWEST_UNDO, "#history li:first-child > button"):
        await page.shows(f'{undo}[aria-disabled][title="Outside your token\'s scope"]')
    assert violations(browser) == []

    await page.click("[data-view=keys]")
    browser.press("u")
    await page.shows("#undo-note", "You cannot undo this change of pay.refunds. Outside your token's scope.")
    await page.until("performance.now() > arguments[0] + 1000", browser.script("return performance.now()"))
    assert page.is_locked("#writing-go")  # also after the delay that guards against a double click
    browser.press(Keys.ESCAPE)

    await page.click("#history a[href$='shop.checkout']")
    browser.press("u")
    await page.shows("#undone", "shop.checkout: turned off")
    await page.shows("#diff-toggle")
    assert not browser.shown("diff")
    assert violations(browser) == []
    await page.click("#diff-toggle")
    await page.shows("#diff", '"checkout": true')
    await page.click("#writing-go")
    await page.lacks("#writing")
    stored = (await node.call("GET", "/v1/value", headers=AS_ADMIN)).json()["value"]
    assert stored == {**SHOP, "pay": {**SHOP["pay"], "refunds": False}}
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_confirmations_name_the_flags_that_use_a_segment(sandbox: Sandbox, browser: Browser) -> None:
    [node] = await shop(sandbox, schema={})
    page = Switchboard(browser)
    nav = {"enabled": True, "enabled_for": {"percent": 100}, "disabled_for": {"segments": ["blocked"]}}
    await patch(node, {"shop": {"nav": nav}, "segments": {"blocked": {"users": ["initech"]}}})
    await patch(node, {"shop": {"segments": {"blocked": {"users": ["<b>"]}}}})
    browser.open(f"{node.url}/?view=history")
    await page.click(NEWEST_UNDO)
    await page.shows("#writing-effects", 'shop.nav: no longer keeps out "<b>"; keeps out "initech"')
    await page.shows("#undone-heading", "The change to undo")
    await page.shows("#undo-effects-heading", "What the undo does")
    await page.shows("#writing-warnings", ".segments.blocked instead of .shop.segments.blocked")
    browser.open(f"{node.url}/?key=.shop.segments.blocked")
    await page.click("[aria-label='Remove <b> from users']")
    await page.confirm('shop.nav: no longer keeps out "<b>"')
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_the_undo_of_a_public_name_is_in_words_and_has_no_warning(sandbox: Sandbox, browser: Browser) -> None:
    [node] = await shop(sandbox, schema={})
    page = Switchboard(browser)
    await patch(node, {"shop": {"gift_cards": True, "browser_flags": ["checkout"]}})
    await patch(node, {"shop": {"browser_flags": ["checkout", "gift_cards"]}})
    browser.open(node.url)
    await page.shows("#history li", "shop.gift_cards: made public")
    await page.click("#history li:first-child > button")
    await page.shows("#writing-effects", "shop.gift_cards: no longer public")
    await page.shows("#writing-warnings", "stops being public")
    assert page.get("#undo-note", "textContent") == ""


@pytest_twisted.ensureDeferred
async def test_the_reason_of_an_undo_omits_the_ttl_of_the_undone_write(sandbox: Sandbox, browser: Browser) -> None:
    [node] = await shop(sandbox)
    page = Switchboard(browser)
    override = await node.call("PATCH", "/v1/value?for=3600&message=INC-9", data=b'{"shop": {"checkout": false}}')
    assert override.status == 200
    browser.open(node.url)
    await page.shows("#history li", "INC-9")
    await page.click("#history li:first-child > button")
    await page.shows("#writing-effects", "checkout")  # the reason is filled in first
    assert page.get("#message", "value") == "undo of INC-9"
