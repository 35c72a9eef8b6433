"""The page of a product manager: flags, search and New flag, also with thousands of flags and many trials."""

import pytest
import pytest_twisted
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys
from twisted.internet.defer import Deferred

from tests.lab.command_process import run
from tests.support.browser.actions import NEEDS_BROWSER, SMALL_TARGETS, patch, shop, value_of, violations
from tests.support.browser.switchboard import Switchboard, row, switch

pytestmark = NEEDS_BROWSER

FLAG = {"enabled": True, "enabled_for": {"percent": 10}}
VISIBLE_CONTROLS = """
    const controls = document.querySelectorAll("#toolbar :is(a, button, input, select), #list-tools button");
    return [...controls].filter((e) => e.checkVisibility()).map((e) => e.id || e.textContent);
"""


@pytest_twisted.ensureDeferred
async def test_details_appear_on_request_and_hosts_when_one_fails(sandbox, browser):
    (node, other), page = await shop(sandbox, 2), Switchboard(browser)
    browser.open(node.url, calm=True)
    await page.shows("#headline", "2 of 2 nodes", within_s=20)
    await page.shows(switch(".shop.checkout"))
    await page.lacks("#hosts-card")
    assert browser.script(VISIBLE_CONTROLS) == ["Flags", "History", "search", "add-flag", "paste-flag", "tools-toggle"]
    assert violations(browser) == []

    await page.click("#tools-toggle")
    await page.shows("#hosts-card")
    browser.driver.refresh()
    await page.shows("#edit")
    await page.click("#tools-toggle")
    await page.lacks("#hosts-card")

    await other.kill()
    await page.shows("#hosts-card", other.name, within_s=30)


@pytest_twisted.ensureDeferred
async def test_trials_do_not_push_a_kill_switch_off_a_phone(sandbox, browser):
    [node], page = await shop(sandbox), Switchboard(browser)
    await patch(node, {"shop": {"nav": FLAG}})
    for number in range(9):
        await patch(node, {"shop": {"nav": {"enabled_for": {"users": {f"acme{number}": True}}}}}, "for=86400")
    browser.open(f"{node.url}/?q=shop", 390, touch=True)
    await page.shows("#routine-count", "9 temporary changes")
    assert browser.script(SMALL_TARGETS) == []
    await page.tap(switch(".shop.checkout"))  # without scrolling
    await page.confirm()
    assert (await value_of(node))["shop"]["checkout"] is False

    page.fill("#search", "acme7")
    await page.shows("#temporary", "acme7's trial")
    await page.lacks("#routine")


@pytest_twisted.ensureDeferred
async def test_a_flag_shows_its_full_name_and_how_to_read_it(sandbox, browser):
    [node], page = await shop(sandbox), Switchboard(browser)
    await patch(node, {"shop": {"nav": FLAG}})
    browser.open(f"{node.url}/?key=.shop.nav", calm=True)
    await page.shows(row(".shop.nav", ".name"), "shop.nav")
    await page.shows("#usage-code", 'flags.enabled("shop.nav", user=user_id)')
    await page.click("#usage-copy")
    await page.shows("#usage-copy", "Copied")


@pytest_twisted.ensureDeferred
async def test_the_first_view_has_no_empty_owner_column_and_no_generated_names(sandbox, browser):
    node, page = await sandbox.node("n1").start(), Switchboard(browser)
    rules = {"pro_3fa9c2": {"plan": "pro"}, "germany": {"country": "DE"}}
    await patch(node, {"nav": {"enabled": True, "enabled_for": {"rules": rules}}, "pay": FLAG | {"owner": "ann"}})
    browser.open(node.url, calm=True)
    await page.shows("#switches-columns", "Owner")
    narrow = page.get(row(".nav", ".who"), "offsetWidth")
    page.fill("#search", "nav")
    await page.lacks("#switches-columns .owner")
    assert page.get(row(".nav", ".who"), "offsetWidth") > narrow

    await page.click(row(".nav", "a"))
    await page.shows("#rules", "germany")
    assert "3fa9c2" not in page.get("body", "innerText")
    browser.open(f"{node.url}/?key=.nav")  # after More
    await page.shows("#rules", "pro_3fa9c2")


@pytest_twisted.ensureDeferred
async def test_a_ramp_is_shown_until_someone_sets_the_percentage(sandbox, browser):
    [node], page = await shop(sandbox), Switchboard(browser)
    await patch(node, {"shop": {"nav": FLAG}})
    ramp = Deferred.fromCoroutine(
        run(node, sandbox, "flag", ".shop.nav", "25%,100%", "--every", "1h", "--check", "true")
    )
    browser.open(f"{node.url}/?key=.shop.nav", calm=True)
    await page.shows("#temporary", "shop.nav is ramping up, now at 25%", within_s=20)
    await page.shows(row(".shop.nav", ".badge"), "ramp at 25%")
    await page.click("#percent-steps button")
    await page.confirm()
    status, _, errors = await ramp
    assert status == 3, errors
    await page.lacks("#temporary")
    assert (await value_of(node))["shop"]["nav"]["enabled_for"]["percent"] == 0


@pytest_twisted.ensureDeferred
async def test_a_frozen_node_is_reported_before_the_page_reconnects(sandbox, browser):
    (node, other), page = await shop(sandbox, 2), Switchboard(browser)
    browser.open(node.url, calm=True)
    await page.shows("#headline", "2 of 2 nodes", within_s=20)
    await page.shows(switch(".shop.checkout"))
    node.process.signal("STOP")
    try:
        await page.click(switch(".shop.checkout"))
        await page.shows("#change-silence", f"{node.name} is not responding. Use another node: {other.name}", 10)
    finally:
        node.process.signal("CONT")
    await page.lacks("#change-silence")


@pytest_twisted.ensureDeferred
async def test_an_idle_node_with_a_failed_disk_points_to_another(sandbox, browser):
    (node, other), page = await shop(sandbox, 2), Switchboard(browser)
    browser.open(node.url, calm=True)
    await page.shows("#headline", "2 of 2 nodes", within_s=20)
    await page.lacks("#failover")
    (node.data_dir / "journal.sqlite").unlink()
    await page.shows("#failover", f"{node.name} cannot save changes. Use another node: {other.name}", 30)
    await page.click("#failover a")
    await page.shows("#seen", other.name, 20)


@pytest_twisted.ensureDeferred
async def test_a_node_without_a_majority_says_so_and_keeps_its_switches(sandbox, browser):
    (node, other), page = await shop(sandbox, 2), Switchboard(browser)
    browser.open(node.url, calm=True)
    await page.shows("#headline", "2 of 2 nodes", within_s=20)
    await other.kill()
    await page.shows("#failover", f"{node.name} reaches no majority", 30)
    await page.click(switch(".shop.checkout"))
    await page.shows("#change-silence", f"Use another node: {other.name}. If none responds, continue here.")
    await page.confirm()
    assert (await value_of(node))["shop"]["checkout"] is False


@pytest.mark.without("value-dir")  # thousands of files take seconds to write
@pytest_twisted.ensureDeferred
async def test_search_and_links_reach_flags_that_are_not_drawn(sandbox, browser):
    node, page = await sandbox.node("n1").start(), Switchboard(browser)
    await patch(node, {f"team{team}": {f"flag{number:03}": FLAG for number in range(400)} for team in range(3)})
    browser.open(node.url, calm=True)
    await page.shows("#switches-count", "1200 partly on", within_s=20)
    await page.lacks(switch(".team1.flag000"))
    # Scrolling to the button lays out the rows above it, which moves it away from a click.
    browser.driver.find_element(By.ID, "switches-more").send_keys(Keys.ENTER)
    await page.shows("#switches-more", "400 left")

    page.fill("#search", "team2.flag399")
    await page.lists(".team2.flag399")
    await patch(node, {"team2": {"flag399": None, "flag3990": FLAG}})
    await page.lists(".team2.flag3990")
    assert browser.console_errors() == []
