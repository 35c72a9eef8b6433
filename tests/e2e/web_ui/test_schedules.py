"""Steps are scheduled and cancelled in Chromium, in a time zone that the nodes do not have."""

import time
from datetime import UTC, datetime

import pytest
import pytest_twisted

import onevalue
from tests.support.browser.actions import NEEDS_BROWSER, patch, value_of
from tests.support.browser.rules_page import node_with
from tests.support.browser.schedule_page import SET_DATE, SchedulePage
from tests.support.browser.switchboard import row, switch
from tests.support.flags.examples import on_for
from tests.support.waiting import eventually

pytestmark = NEEDS_BROWSER

SALE = ".shop.sale"
STEPS = row(SALE, ".steps")
YEAR = datetime.now(UTC).year + 2
DROPS = row(SALE, ".drops")
WEEKENDS = {
    f"{YEAR}-01-12T08:00Z": 100,
    f"{YEAR}-01-17T22:00Z": 0,
    f"{YEAR}-03-20T08:00Z": 100,
    f"{YEAR}-03-21T22:00Z": 0,
}


@pytest.fixture
def page(browser):
    page = SchedulePage(browser)
    yield page
    page.set_zone("")


def shop_with(schedule):
    return {"shop": {"sale": on_for(percent=10) | {"schedule": schedule}}}


async def schedule_of(node):
    return (await value_of(node))["shop"]["sale"]["schedule"]


async def arrives(program, at, *, is_on):
    async def check():
        return program.enabled("shop.sale", user="ann", default=not is_on) == is_on

    await eventually(check, at - time.time() + 5, f"the program gets {is_on}")
    assert time.time() >= at


@pytest_twisted.ensureDeferred
async def test_a_launch_and_its_end_arrive_at_a_program(sandbox, browser, page):
    nodes = await sandbox.cluster(3)
    await nodes[0].call("PUT", "/v1/value?ack=all", json={"shop": {"sale": on_for(percent=0)}})
    program = onevalue.Nodes([nodes[2].url]).watch()
    try:
        page.set_zone("Asia/Kolkata")
        browser.open(f"{nodes[1].url}/?key={SALE}")
        await page.press("#percent-steps :last-child")
        page.fill("#change-author", "pam")
        await arrives(program, await page.schedule_soon(), is_on=True)
        await page.shows("#flag-state", "On: everyone")
        await page.press(switch(SALE))
        await arrives(program, await page.schedule_soon(), is_on=False)
    finally:
        program.stop()
    await page.shows(row(SALE, ".why"), "Turned off by pam")
    await page.lacks(f"{STEPS} p")
    await page.shows("#audit-entries", "Carried out the end that was scheduled for ")
    await page.shows("#audit-entries", "Carried out the raise to 100% that was scheduled for ")
    await page.shows("#audit-entries", "Scheduled the raise to 100% for ")
    assert not [line for line in page.history() if "Cancelled" in line]
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_the_end_of_a_sale_names_who_keeps_the_flag(sandbox, browser, page):
    node = await node_with(sandbox, shop_with({}))
    await patch(node, {"shop": {"sale": {"enabled_for": {"users": {"qa": True}}}}})
    page.set_zone("Europe/Berlin")
    browser.open(f"{node.url}/?key={SALE}")
    await page.press("#percent-steps :first-child")
    page.enter_start(f"{YEAR}-01-17T23:59")
    await page.shows("#change", "is still on for the user qa")
    await page.confirm("then\t10%\t0%\nAlways: also the user qa")
    await page.shows(STEPS, "Scheduled: the return to 0%")
    assert await schedule_of(node) == {f"{YEAR}-01-17T23:59+01:00": 0}
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_a_step_has_the_offset_of_its_own_day_and_can_be_cancelled(sandbox, browser, page):
    node = await node_with(sandbox, shop_with({}))
    page.is_phone = True
    page.set_zone("Europe/Berlin")
    browser.open(f"{node.url}/?key={SALE}", 390, touch=True)
    await page.press("#percent-steps :last-child")
    page.choose("#change-for", "1 hour")
    page.enter_start(f"{YEAR}-01-12T09:00")
    await page.shows("#change-diff", f"12 Jan {YEAR} at 09:00\t10%\t10%\nthen\t10%\t100%")
    assert not browser.shown("change-for")
    assert browser.text("change-go") == "Schedule"
    page.check_accessibility("the dialog")
    await page.confirm()
    await page.press(switch(SALE))
    page.enter_start(f"{YEAR}-07-17T23:59")
    await page.confirm("at 23:59\t100%\t100%\nthen\t100%\toff")
    assert await schedule_of(node) == {f"{YEAR}-01-12T09:00+01:00": 100, f"{YEAR}-07-17T23:59+02:00": False}
    await page.shows(STEPS, "Scheduled: the end")
    assert page.get("#percent", "value") == "10"
    page.check_accessibility("the flag")

    page.set_zone("America/New_York")
    browser.open(node.url, 390, touch=True)
    await page.shows(row(SALE, ".future"), f"12 Jan {YEAR} at 03:00, then on for everyone")
    page.check_accessibility("the list")
    await page.press(row(SALE, ".name"))
    await page.press(f"{STEPS} [aria-label^=Cancel]")
    await page.confirm("This cancels the raise to 100%")
    await page.shows(STEPS, f"17 Jul {YEAR} at 17:59")
    assert await schedule_of(node) == {f"{YEAR}-07-17T23:59+02:00": False}
    await page.shows("#audit-entries", "Cancelled the raise to 100% that was scheduled for")


@pytest_twisted.ensureDeferred
async def test_a_kill_takes_one_confirmation_and_names_the_raises_that_it_would_drop(sandbox, browser, page):
    node = await node_with(sandbox, shop_with(WEEKENDS))
    page.set_zone("Europe/Berlin")
    browser.open(f"{node.url}/?key={SALE}", 390, touch=True)
    await page.tap(switch(SALE))
    await page.shows("#change-diff", f"20 Mar {YEAR} at 09:00")
    assert page.get("#change-diff", "innerText").count("will drop") == 2
    await page.tap("#change-go")
    await page.shows(row(SALE, ".receipt"), "Saved")
    assert await schedule_of(node) == WEEKENDS
    browser.script("document.activeElement.blur()")
    browser.press("u")
    await page.shows("#undone", "turned off")
    await page.press("#writing-go")
    await page.shows(f"{switch(SALE)}[aria-checked=true]")
    assert await schedule_of(node) == WEEKENDS


@pytest_twisted.ensureDeferred
async def test_0_names_the_next_sale_and_leads_to_turn_off(sandbox, browser, page):
    node = await node_with(sandbox, shop_with(WEEKENDS))
    page.set_zone("Europe/Berlin")
    browser.open(f"{node.url}/?key={SALE}")
    await page.press("#percent-steps :first-child")
    await page.shows("#change-diff", "This cancels the raise to 100%")
    await page.shows("#change-diff", f"20 Mar {YEAR} at 09:00 stays")
    page.check_accessibility("the dialog")
    await page.press("#change-instead button")
    await page.shows("#change-heading", "Turn off shop.sale?")
    await page.confirm("will drop")
    assert await value_of(node) == {"shop": {"sale": shop_with(WEEKENDS)["shop"]["sale"] | {"enabled": False}}}


@pytest_twisted.ensureDeferred
async def test_a_repeated_step_points_to_move_and_that_changes_one_step(sandbox, browser, page):
    node = await node_with(sandbox, shop_with(WEEKENDS))
    page.set_zone("Europe/Berlin")
    browser.open(f"{node.url}/?key={SALE}")
    await page.press("#percent-steps :last-child")
    page.enter_start(f"{YEAR}-01-13T09:00")
    await page.shows("#change-diff", "will change nothing")
    await page.shows("#change-diff", "press Move")
    await page.press("#change-cancel")
    await page.press(f"{STEPS} [aria-label^=Move]")
    browser.script(SET_DATE, f"{YEAR}-01-13T09:00")
    await page.confirm("This moves the raise to 100%")
    _, *others = WEEKENDS.items()
    assert await schedule_of(node) == {f"{YEAR}-01-13T09:00+01:00": 100, **dict(others)}


@pytest.mark.parametrize("is_dismissed", [True, False])
@pytest_twisted.ensureDeferred
async def test_a_dropped_raise_is_named_until_a_write_or_a_dismissal(sandbox, browser, page, is_dismissed):
    node = await node_with(sandbox, shop_with({}))
    launch = datetime.fromtimestamp(int(time.time()) + 3, UTC).isoformat()
    await patch(node, {"shop": {"sale": {"enabled": False, "schedule": {launch: 100}}}}, "author=pam")
    page.is_phone = True
    browser.open(node.url, 390, touch=True)
    await page.shows(DROPS, "was dropped", within_s=15)
    page.check_accessibility("the list")
    await page.press(row(SALE, ".name"))
    await page.shows("#audit-entries", "Dropped the raise to 100%")
    assert "pam" not in page.get("#audit-entries > li", "innerText")
    page.check_accessibility("the flag")
    await page.press(switch(SALE))
    await page.shows("#change-diff", "was dropped")
    await page.shows("#change-diff", "10% of users")
    if is_dismissed:
        await page.press("#change-cancel")
        await page.press(f"{DROPS} button")
    else:
        await page.confirm()
    await page.lacks(DROPS)
    assert (await node.call("GET", "/v1/status")).json()["dropped_raises"] == []
    assert (await value_of(node))["shop"]["sale"]["enabled"] is not is_dismissed
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_the_removal_of_a_flag_has_no_duration(sandbox, browser, page):
    node = await node_with(sandbox, {"shop": {"sale": True, "limit": 5}})
    for path, has_duration in ((SALE, False), (".shop.limit", True)):
        browser.open(f"{node.url}/?key={path}")
        await page.press("#key-remove")
        await page.shows("#change-go")
        assert browser.shown("change-for") is has_duration


@pytest_twisted.ensureDeferred
async def test_a_step_that_cannot_happen_is_refused_and_now_still_works(sandbox, browser, page):
    node = await node_with(sandbox, shop_with({}))
    await patch(node, {"shop": {"checkout": True}})
    browser.open(node.url)
    await page.press(switch(".shop.checkout"))
    await page.shows("#change-go")
    assert not browser.shown("change-when")  # a plain switch has no schedule
    await page.confirm()
    await page.press(switch(SALE))
    assert page.get("#change-when", "value") == "now"
    page.enter_start(f"{YEAR - 3}-01-12T09:00")
    await page.shows("#change-problem", "has passed")
    assert not browser.usable("change-go")
    page.choose("#change-when", "Now")
    await page.confirm()
    await page.shows(f"{switch(SALE)}[aria-checked=false]")
    assert await schedule_of(node) == {}
