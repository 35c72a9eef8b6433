"""The list and its banners say what will happen to a flag, and their buttons say what they do."""

import time
from datetime import UTC, datetime

import pytest
import pytest_twisted

from tests.support.browser.actions import NEEDS_BROWSER, patch, shop, value_of
from tests.support.browser.rules_page import RulesPage, node_with
from tests.support.browser.switchboard import row, switch
from tests.support.flags.examples import on_for
from tests.support.waiting import eventually

pytestmark = NEEDS_BROWSER

SALE = ".shop.sale"
TICKET = "INC-2027-004512"
IS_CLIPPED = "const e = document.querySelector(arguments[0]); return e.scrollHeight > e.clientHeight"


@pytest.fixture
def page(browser):
    yield RulesPage(browser)
    assert browser.console_errors() == []


def sale(percent=100, **more):
    return {"shop": {"sale": on_for(percent=percent) | more, "nav": True}}


def in_seconds(delay_s):
    return datetime.fromtimestamp(int(time.time()) + delay_s, UTC).isoformat()


async def turn(node, enabled, query):
    await patch(node, {"shop": {"sale": enabled}}, query)


@pytest_twisted.ensureDeferred
async def test_a_phone_s_first_button_ends_the_try_and_not_the_kill(sandbox, browser, page):
    node = await node_with(sandbox, sale())
    await turn(node, False, "for=14400&author=ann")
    await turn(node, True, "for=900&author=bob")
    browser.open(node.url, 390, touch=True)
    await page.shows("#temporary li:first-child button", "Turn off again now")
    await page.shows("#temporary li:last-child button", "Cancel ann's switch-off")
    await page.shows("#temporary li:last-child p", "switch-off by ann")
    await page.shows(row(SALE, ".badge"), "turns off in 14 min")
    page.is_phone = True
    page.check_accessibility("two banners")
    await page.tap("#temporary button")
    await page.shows("#change-heading", "Turn off shop.sale again now?")
    await page.confirm()
    await page.shows("#temporary", "shop.sale is off until")
    assert (await value_of(node))["shop"]["sale"]["enabled"] is False
    [kill] = (await node.call("GET", "/v1/status")).json()["temporary"]
    assert kill["author"] == "ann"


@pytest_twisted.ensureDeferred
async def test_no_banner_is_cut_off_in_a_low_window(sandbox, browser, page):
    node = await node_with(sandbox, sale(10, schedule={in_seconds(90_000): 50, in_seconds(180_000): 0}))
    await turn(node, False, "for=14400&author=ann")
    await turn(node, True, "for=900&author=bob")
    await patch(node, {"shop": {"sale": {"enabled_for": {"percent": 20}}}}, "for=600&author=carl")
    for width in (390, 700):
        browser.open(f"{node.url}/?key={SALE}", width, touch=True)
        await page.shows("#temporary", "Cancel ann's switch-off")
        await page.shows("#temporary li:nth-child(2)", "the temporary switch-on by bob ends")
        assert not browser.script(IS_CLIPPED, "#summary")


@pytest_twisted.ensureDeferred
async def test_a_temporary_change_over_a_permanent_kill_has_no_time(sandbox, browser, page):
    node = await node_with(sandbox, sale(10, enabled=False))
    await turn(node, False, "for=600&author=ann")
    await patch(node, {"shop": {"sale": {"enabled_for": {"percent": 50, "users": {"acme": True}}}}}, "for=900")
    for view in ("json", "keys"):
        browser.open(f"{node.url}/?view={view}")
        await page.shows("#temporary", "shop.sale stays off. The temporary switch-off was set by ann.")
        assert page.each("#temporary .badge", "textContent") == ["temporary"] * 3
        assert " at " not in browser.text("temporary")
    assert page.get(row(SALE, ".badge"), "textContent") == "temporary"


@pytest_twisted.ensureDeferred
async def test_a_temporary_change_beneath_a_longer_kill_counts_down_to_the_end_of_the_kill(sandbox, browser, page):
    node = await node_with(sandbox, sale(10))
    await patch(node, {"shop": {"sale": {"enabled_for": {"percent": 50}}}}, "for=1800&author=bob")
    await turn(node, False, "for=18000&author=ann")
    browser.open(node.url)
    await page.shows(row(SALE, ".badge"), "turns on in 4 h 59 min")
    assert page.each("#temporary .badge", "textContent") == ["4 h 59 min left"] * 2


@pytest_twisted.ensureDeferred
async def test_a_badge_counts_down_to_a_step_that_comes_first(sandbox, browser, page):
    node = await node_with(sandbox, sale(10, schedule={in_seconds(630): False}))
    await patch(node, {"shop": {"sale": {"enabled_for": {"percent": 50}}}}, "for=7200")
    browser.open(node.url)
    await page.shows(row(SALE, ".badge"), "turns off in 10 min")
    await page.shows("#temporary .badge", "10 min left")


@pytest_twisted.ensureDeferred
async def test_a_raise_that_will_be_dropped_is_marked(sandbox, browser, page):
    node = await node_with(sandbox, sale(0, schedule={in_seconds(600): 100}))
    browser.open(f"{node.url}/?key={SALE}", 390, touch=True)
    await page.shows(row(SALE, ".steps"), "Scheduled: the raise to 100%")
    await turn(node, False, "for=3600")
    await page.shows(row(SALE, ".steps"), "Will be dropped: the raise to 100%")


@pytest_twisted.ensureDeferred
async def test_a_kill_that_an_undo_restores_is_the_only_reason(sandbox, browser, page):
    node = await node_with(sandbox, sale())
    await turn(node, False, "for=3600&author=ann&message=INC-1")
    await turn(node, False, "author=bob&message=INC-2")
    browser.open(node.url)
    await page.shows(row(SALE, ".why"), "INC-2")
    tag = (await node.value())["tag"]
    assert (await node.call("POST", "/v1/undo?author=una", json={"tag": tag})).status == 200
    await page.shows("#temporary", "(set by ann)")
    await page.until("document.querySelectorAll('.why span').length === 1")
    await page.shows(row(SALE, ".why"), "INC-1")


@pytest.mark.parametrize("is_covered", [False, True])
@pytest_twisted.ensureDeferred
async def test_the_search_finds_the_ticket_of_any_kill_and_carries_over(sandbox, browser, page, is_covered):
    node = await node_with(sandbox, sale())
    await turn(node, False, "for=7200&author=ann&message=outage")
    await turn(node, False, f"for=3600&author=bob&message={TICKET}")
    await turn(node, is_covered, "for=600&author=carl&message=patch")
    browser.open(node.url, 390, touch=True)
    await page.lists(SALE, ".shop.nav")
    page.fill("#search", TICKET)
    await page.lists(SALE)
    await page.shows("#temporary", "shop.sale")
    assert page.get("#search", "scrollWidth") <= page.get("#search", "clientWidth")
    await page.click("#tabs [data-view=history]")
    await page.shows("#audit-entries", TICKET)
    assert len(page.each("#audit-entries > li", "tagName")) == 1


@pytest.mark.slow
@pytest_twisted.ensureDeferred
async def test_every_node_knows_the_author_of_a_restored_kill(sandbox):
    nodes = await shop(sandbox, hosts=3)
    await patch(nodes[0], {"shop": {"checkout": False}}, "for=3600&author=ann&ack=all")
    await patch(nodes[1], {"shop": {"checkout": True}}, "author=bob&ack=all")
    tag = (await nodes[2].value())["tag"]
    assert (await nodes[2].call("POST", "/v1/undo?author=una&ack=all", json={"tag": tag})).status == 200

    async def all_name_ann():
        for node in nodes:
            overrides = (await node.call("GET", "/v1/status")).json()["temporary"]
            assert [override["author"] for override in overrides] == ["ann"]
        return True

    await eventually(all_name_ann, 10, "each node names the author of the kill")


@pytest.mark.slow
@pytest_twisted.ensureDeferred
async def test_the_link_to_another_node_keeps_the_reason(sandbox, browser, page):
    first, second, _ = await shop(sandbox, hosts=3)
    reason = f"{TICKET} & 100% #down"
    browser.open(first.url, 390, touch=True)
    await page.press(switch(".shop.checkout"))
    page.fill("#change-reason", reason)
    first.process.signal("STOP")
    try:
        link = f"#change-silence a[href^='{second.url}']"
        await page.shows(link, within_s=20)
        await page.press(link)
        await page.until("location.origin === arguments[0]", second.url)
        await page.press(switch(".shop.checkout"))
        assert page.get("#change-reason", "value") == reason
        await page.press("#change-cancel")
        await page.press(switch(".pay.refunds"))
        assert page.get("#change-reason", "value") == ""
    finally:
        first.process.signal("CONT")
