"""What the rows and History say about who, why and when is true."""

import time

import pytest
import pytest_twisted

from tests.lab.sandbox import Sandbox
from tests.support.browser.actions import NEEDS_BROWSER, patch, shop, violations
from tests.support.browser.chromium import Browser
from tests.support.browser.switchboard import Switchboard, row, switch
from tests.support.store import writes

pytestmark = NEEDS_BROWSER

NAV = {"enabled": True, "enabled_for": {"percent": 10}}
ROWS = "document.querySelectorAll('#audit-entries > li').length"


def switches(*, on: bool) -> dict[str, object]:
    return {"shop": {"checkout": on, "nav": {"enabled": on}}}


@pytest_twisted.ensureDeferred
async def test_the_filters_of_history_match_as_the_search_does(sandbox: Sandbox, browser: Browser) -> None:
    [node] = await shop(sandbox)
    page = Switchboard(browser)
    await patch(node, {"shop": {"gift_cards": True}}, "author=bob&message=launch")
    await patch(node, {"bulk": {f"key_{number}": number for number in range(300)}}, "author=ann")
    browser.open(f"{node.url}/?view=history")
    await page.until(f"{ROWS} === 3")
    for text in ("gift-cards", "Shop.Gi", "shop. gift"):
        page.fill("#audit-key", text)
        await page.until("new URLSearchParams(location.search).get('q') === arguments[0]", text)
        await page.until(f"{ROWS} === 1")
        await page.shows("#audit-entries", "launch")
        assert not browser.shown("audit-note")
    page.fill("#audit-key", "nothing.")
    await page.shows("#audit-note", "No changes.")
    page.fill("#audit-key", "")
    page.fill("#audit-author", "Bo")
    await page.shows("#audit-entries", "launch")
    await page.until(f"{ROWS} === 1")
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_an_import_is_one_row_that_opens(sandbox: Sandbox, browser: Browser) -> None:
    [node] = await shop(sandbox)
    page = Switchboard(browser)
    await patch(node, {"old": {f"flag_{number}": NAV for number in range(500)}}, "author=ci&message=import")
    browser.open(f"{node.url}/?view=history")
    await page.shows("#audit-entries summary", "A large change of 500 keys in old")
    await page.shows("#audit-entries", "PR-1")
    assert not browser.shown("audit-more")
    await page.click("#audit-entries summary")
    await page.shows("#audit-entries details", "old.flag_499: created the flag")
    browser.script("document.activeElement.blur()")
    await patch(node, {"shop": {"rps": 900}}, "message=later")
    await page.shows("#audit-entries li", "later", within_s=15)
    await page.shows("#audit-entries details[open]", "old.flag_499")


@pytest_twisted.ensureDeferred
async def test_an_expiry_leaves_the_kill_to_its_author(sandbox: Sandbox, browser: Browser) -> None:
    [node] = await shop(sandbox)
    page = Switchboard(browser)
    await patch(node, {"shop": {"nav": NAV}})
    await patch(node, switches(on=False), "author=bob&message=INC-7")
    browser.open(node.url)
    await page.shows(row(".shop.nav", ".why"), "INC-7")
    await patch(node, switches(on=True), "author=ann&for=2")
    await page.shows(row(".shop.nav", ".last"), "override expired")
    for flag in (".shop.nav", ".shop.checkout"):
        await page.shows(row(flag, ".why"), "INC-7")
        assert page.get(row(flag, ".why"), "textContent").startswith("Turned off by bob")
        await page.click(switch(flag))
        await page.shows("#change-diff", "Turned off by bob")
        await page.shows("#change-diff", "INC-7")
        assert "ann" not in browser.text("change-diff")
        await page.click("#change-cancel")


@pytest_twisted.ensureDeferred
async def test_a_node_that_was_down_gives_all_standing_reasons(sandbox: Sandbox, browser: Browser) -> None:
    one, two = await shop(sandbox, 2)
    page = Switchboard(browser)
    await patch(one, {"shop": {"nav": NAV}}, "ack=all")
    await two.kill()
    await patch(one, switches(on=False), "author=bob&message=INC-7")
    await patch(one, switches(on=False), "author=carl&message=fraud")
    await patch(one, {"shop": {"rps": 900}}, "author=dan&message=unrelated")
    await two.start()
    browser.open(two.url)
    for flag in (".shop.nav", ".shop.checkout"):
        await page.shows(row(flag, ".why span:first-child"), "INC-7", within_s=20)
        await page.shows(row(flag, ".why span:last-child"), "fraud")
    await patch(one, switches(on=False), "author=eve&message=audit")
    await page.click(switch(".shop.nav"))
    for words in ("by bob", "INC-7", "by carl", "fraud", "by eve"):
        await page.shows("#change-diff", words)
    assert violations(browser) == []
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_a_reason_is_never_read_as_a_deadline(sandbox: Sandbox, browser: Browser) -> None:
    [node] = await shop(sandbox)
    page = Switchboard(browser)
    await patch(node, {"pay": {"refunds": False}}, "message=drill&for=7200")
    await patch(node, {"shop": {"checkout": False}}, "message=vendor outage (for 2 h)")
    browser.open(node.url)
    await page.shows(row(".shop.checkout", ".last"), "vendor outage (for 2 h)")
    await page.shows("#history", "vendor outage (for 2 h)")
    await page.shows("#history", "drill (until ")
    await page.click("#tabs [data-view=history]")
    await page.shows("#audit-entries", "vendor outage (for 2 h)")
    await page.shows("#audit-entries", "drill (until ")


@pytest.mark.without("key-file")  # the test speaks as another node does
@pytest_twisted.ensureDeferred
async def test_a_conflict_ages_and_follows_the_search(sandbox: Sandbox, browser: Browser) -> None:
    node = await sandbox.node("n1").start()
    page = Switchboard(browser)
    await node.call("PUT", "/v1/value?author=ann", json={"gift_cards": 1, "retries": 3})
    theirs = writes.write(writes.EMPTY, {"gift_cards": 2, "retries": 3}, "n2", time.time() + 1, author="bob")
    await writes.push(node, theirs)
    browser.open(node.url)
    await page.shows("#conflicts", "by ann")
    browser.script("const { now } = Date; Date.now = () => now() + 5 * 60_000")
    await page.shows("#conflicts", "5 minutes ago")
    page.fill("#search", "retries")
    await page.lacks("#conflicts")
    page.fill("#search", "gift-cards")
    await page.shows("#conflicts", "gift_cards")
    await page.lists(".gift_cards")
