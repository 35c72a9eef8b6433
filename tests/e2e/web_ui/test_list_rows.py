"""The rows of the list on a phone: locked controls, receipts, extensions, and the way back from a key."""

import pytest
import pytest_twisted
from selenium.webdriver.common.by import By

from tests.lab.sandbox import Sandbox
from tests.lab.secured_processes import ADMIN, AS_ADMIN, issue, secured
from tests.support.browser.actions import NEEDS_BROWSER, patch, shop, value_of, violations
from tests.support.browser.chromium import DISCONNECTED_WITHIN_S, Browser
from tests.support.browser.switchboard import Switchboard, row, switch

pytestmark = NEEDS_BROWSER

BOX = "return document.querySelector(arguments[0]).getBoundingClientRect()"


async def explains(page: Switchboard, control: str, why: str) -> None:
    """Press a locked control, and expect the reason right above or below it."""
    await page.shows(control)
    page.browser.driver.find_element(By.CSS_SELECTOR, control).click()
    await page.shows("#lock-note", why)
    note = page.browser.script(BOX, "#lock-note")
    pressed = page.browser.script(BOX, control)
    assert min(abs(note["top"] - pressed["bottom"]), abs(note["bottom"] - pressed["top"])) < 10
    assert note["left"] >= 0
    assert page.browser.overflow() == 0


@pytest_twisted.ensureDeferred
async def test_a_tap_outside_the_scope_says_so(sandbox: Sandbox, browser: Browser) -> None:
    node = await secured(sandbox, f"write {ADMIN}\n")
    page = Switchboard(browser)
    await node.call("PATCH", "/v1/value?for=600", json={"pay": {"refunds": False}}, headers=AS_ADMIN)
    browser.open(node.url, 390, touch=True)
    await page.sign_in(await issue(node, "ann", write=[".shop"]))
    await page.shows("#user", "ann")
    for control in (switch(".pay.refunds"), row(".pay.retries", "input"), "#temporary button"):
        await explains(page, control, "Outside your token's scope.")
    assert violations(browser) == []
    await page.click("#tabs [data-view=history]")
    await page.lacks("#lock-note")
    await explains(page, "#audit-entries li > button", "Outside your token's scope.")


@pytest_twisted.ensureDeferred
async def test_a_tap_while_the_node_is_down_links_to_another(sandbox: Sandbox, browser: Browser) -> None:
    one, two = await shop(sandbox, 2)
    page = Switchboard(browser)
    browser.open(one.url, 390, touch=True)
    await page.shows(switch(".shop.checkout"))
    await one.kill()
    await page.shows("#headline", "Disconnected", within_s=DISCONNECTED_WITHIN_S)
    await explains(page, switch(".shop.checkout"), "The page is not connected. Use another node: n2.")
    await page.tap("#lock-note a")
    await page.until("location.origin === arguments[0]", two.url)


@pytest_twisted.ensureDeferred
async def test_a_filtered_row_keeps_its_receipt_and_its_undo_has_words(sandbox: Sandbox, browser: Browser) -> None:
    [node] = await shop(sandbox)
    page = Switchboard(browser)
    browser.open(f"{node.url}/?state=on&q=checkout", 390, touch=True)
    await page.click(switch(".shop.checkout"))
    page.fill("#change-author", "ann")
    page.fill("#change-reason", "INC-7")
    await page.confirm()
    await page.shows(f"{switch('.shop.checkout')}[aria-checked=false]")
    await page.click(row(".shop.checkout", ".receipt button"))
    for words in ("shop.checkout: turned off", "ann", "INC-7"):
        await page.shows("#undone", words)
    await page.shows("#writing-effects", "shop.checkout: turned on")
    assert not browser.shown("diff")
    assert violations(browser) == []
    await page.click("#writing-cancel")
    page.fill("#search", "check")
    await page.lists()
    assert (await value_of(node))["shop"]["checkout"] is False


@pytest_twisted.ensureDeferred
async def test_a_phone_extends_by_the_seconds_that_were_entered(sandbox: Sandbox, browser: Browser) -> None:
    [node] = await shop(sandbox)
    page = Switchboard(browser)
    await patch(node, {"shop": {"checkout": False}}, "for=90")
    [before] = (await node.call("GET", "/v1/status")).json()["temporary"]
    browser.open(node.url, 390, touch=True)
    await page.tap("#temporary button[aria-label^=Extend]")
    browser.driver.find_element(By.CSS_SELECTOR, "#change-for [value=other]").click()
    page.choose("#change-unit", "seconds")
    page.fill("#change-count", "20")
    await page.confirm()
    [after] = (await node.call("GET", "/v1/status")).json()["temporary"]
    assert after["until"] - before["until"] == pytest.approx(20, abs=4)


@pytest_twisted.ensureDeferred
async def test_back_from_a_key_returns_to_its_row(sandbox: Sandbox, browser: Browser) -> None:
    [node] = await shop(sandbox)
    page = Switchboard(browser)
    await patch(node, {"many": {f"flag_{number:03}": True for number in range(300)}})
    browser.open(node.url, 390, touch=True)
    name = row(".many.flag_250", ".name")
    await page.shows(row(".many.flag_250"))
    browser.script("document.querySelector(arguments[0]).scrollIntoView({block: 'center'})", name)
    await page.click(name)
    await page.lists(".many.flag_250")
    assert browser.script("return scrollY") == 0
    browser.driver.back()
    await page.until("document.querySelectorAll('.key').length > 300")
    browser.driver.execute_async_script("requestAnimationFrame(() => requestAnimationFrame(arguments[0]))")
    assert 100 < browser.script(BOX, name)["top"] < 550
