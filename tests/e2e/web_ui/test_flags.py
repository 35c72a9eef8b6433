"""A flag's own view in Chromium."""

import pytest_twisted
from selenium.webdriver.common.keys import Keys

from onevalue import FixedFlags
from tests.lab.secured_processes import ADMIN, AS_ADMIN, issue, secured
from tests.support.browser.actions import NEEDS_BROWSER, patch, shop, value_of, violations
from tests.support.browser.shop import ON_OFF
from tests.support.browser.switchboard import Switchboard, row, switch

pytestmark = NEEDS_BROWSER

NAV = {"enabled": True, "enabled_for": {"percent": 25, "users": {"acme": True, "<b>": True}}}
CANCEL = "document.getElementById('change-cancel').click()"


@pytest_twisted.ensureDeferred
async def test_an_audience_is_edited_and_evaluated_without_json(sandbox, browser):
    node, page = await secured(sandbox, f"write {ADMIN} ann\n"), Switchboard(browser)

    async def write(**flags):
        assert (await node.call("PATCH", "/v1/value", json={"shop": flags}, headers=AS_ADMIN)).status == 200

    await write(nav=NAV, broken={**ON_OFF, "state": "on"})
    browser.open(node.url)
    await page.sign_in(await issue(node, "sales", write=[".shop.nav.enabled_for"]))
    await page.shows("#user", "sales")
    await page.shows(row(".shop.broken", ".badge"), "invalid")
    await page.shows(row(".shop.nav", ".reach"), "25% + 2 users")
    await page.click(row(".shop.nav", ".name"))
    page.fill("#check-user", "ann@example.com")
    page.fill("#percent", "0" + Keys.ENTER)
    await page.confirm("On: the users <b>, acme.")
    await page.shows("#check-result", "Does not get it: not listed")
    assert page.is_locked(switch(".shop.nav"))
    page.fill("#included-name", "ann@example.com" + Keys.ENTER)
    await page.confirm("ann@example.com")
    await page.shows("#check-result", "Gets it: the user is listed")
    await page.click("[aria-label='Remove <b> from users']")
    await write(nav={"enabled": False})
    await page.confirm("Off for everyone. Once turned on")
    await page.shows("#flag-state", "Off for everyone. Once turned on: the users acme, ann@example.com.")
    for width, dark in ((1280, False), (390, True)):
        browser.set_viewport(width, dark=dark)
        assert (violations(browser), browser.overflow()) == ([], 0)
    browser.driver.get(f"{node.url}/?key=.shop.flags.menu")
    await page.shows("#variants", "25% of users")
    page.fill("#check-user", "ann")
    await page.shows("#check-result", "the rules select the variant")
    await page.shows("#check-result", "languages other than Python may select other users")
    assert (violations(browser), browser.overflow()) == ([], 0)
    assert browser.console_errors() == []


WRITE_BEFORE_EACH_PATCH = """
    const node = fetch;
    const writes = arguments[0];
    fetch = async (path, options) => {
      if (options.method === "PATCH" && writes.length > 0) {
        const headers = { "Content-Type": "application/json" };
        await node("v1/value", { method: "PATCH", headers, body: JSON.stringify(writes.shift()) });
      }
      return node(path, options);
    };
"""
"""A colleague's writes, each of which arrives between the user's click and the page's request."""


@pytest_twisted.ensureDeferred
async def test_a_colleague_neither_resets_a_form_nor_loses_an_edit(sandbox, browser):
    [node], page = await shop(sandbox), Switchboard(browser)
    await patch(node, {"nav": {"enabled": True, "enabled_for": {"percent": "10%", "users": ["ann"]}}})
    browser.open(f"{node.url}/?key=.nav")
    await page.shows("#flag-state", "10% of users")
    page.fill("#flag-description", "<b>Menu</b>")
    page.fill("#included-name", "bob")
    await patch(node, {"nav": {"owner": "tom", "enabled_for": {"percent": 20}}})
    await page.shows("#flag-state", "20% of users")
    fields = ("#flag-description", "#included-name", "#flag-owner", "#percent")
    assert [page.get(field, "value") for field in fields] == ["<b>Menu</b>", "bob", "tom", "20"]

    # Adding a name rewrites the list as an object. That must not drop a name that has just been added.
    browser.script(WRITE_BEFORE_EACH_PATCH, [{"nav": {"enabled_for": {"users": ["ann", "carl"]}}}])
    await page.click("#included-add")
    await page.click("#change-go")
    await page.shows("#change-diff", "the users ann, bob, carl")
    await page.confirm()
    await page.click("#labels-go")
    await patch(node, {"nav": {"owner": "sam"}})
    await page.confirm("<b>Menu</b>")
    audience = {"percent": 20, "users": {"ann": True, "bob": True, "carl": True}}
    flag = {"enabled": True, "enabled_for": audience, "description": "<b>Menu</b>", "owner": "sam"}
    assert (await value_of(node))["nav"] == flag
    await page.shows("#audit-entries", "Set the description to “<b>Menu</b>”")
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_a_plain_switch_gets_trials_that_end_one_by_one(sandbox, browser):
    [node], page = await shop(sandbox), Switchboard(browser)
    browser.open(f"{node.url}/?key=.shop.checkout")
    await page.click("#flag-more")
    page.fill("#included-name", "acme")
    await page.click("#included-trial")
    await page.shows("#change-diff", "programs that read raw JSON")
    page.choose("#change-for", "Other…")
    page.fill("#change-count", "32")
    await page.shows("#change-obstacle", "from 1 second to 31 days")
    assert not browser.usable("change-go")
    page.fill("#change-count", "3")
    await page.confirm()
    await page.shows(row(".shop.checkout", ".badge"), "temporary")  # at 100%, its end changes nothing
    page.fill("#included-name", "globex")
    await page.click("#included-trial")
    await page.shows("#change-diff", "acme, globex")
    assert not browser.shown("change-obstacle")  # acme's trial is not affected
    await page.confirm()
    await page.shows("#temporary", "globex's trial ends")
    await page.click("[aria-label='End trial now: shop.checkout.enabled_for.users.globex']")
    await page.confirm("acme, globex")
    flag = {"enabled": True, "enabled_for": {"percent": 100, "users": {"acme": True}}}
    assert (await value_of(node))["shop"]["checkout"] == flag
    [override] = (await node.call("GET", "/v1/status")).json()["temporary"]
    assert (override["names"][:4], override["for_s"]) == (["shop", "checkout", "enabled_for", "users"], 3 * 86400)
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_a_preview_does_not_move_the_form_above_it(sandbox, browser):
    node, page = await sandbox.node("n1").start(), Switchboard(browser)
    position = "return document.getElementById('new-who').getBoundingClientRect().top"
    browser.open(node.url)
    await page.click("#add-flag")
    await page.shows("#change-diff", "Enter a name")
    before = browser.script(position)
    page.fill("#new-name", "shop.nav")
    await page.shows("#change-diff", "for nobody yet")
    assert browser.script(position) == before


@pytest_twisted.ensureDeferred
async def test_the_first_flag_replaces_the_initial_value(sandbox, browser):
    node, page = await sandbox.node("n1").start(), Switchboard(browser)
    browser.open(node.url)
    await page.click("#add-flag")
    page.fill("#new-name", "shop.nav")
    await page.click("#new-who [value=percent]")
    await page.confirm("10% of users")
    await page.shows("#flag-state", "On: 10% of users.")
    assert await value_of(node) == {"shop": {"nav": {"enabled": True, "enabled_for": {"percent": 10}}}}
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_a_new_cluster_can_start_with_the_segment_of_its_first_flag(sandbox, browser):
    node, page = await sandbox.node("n1").start(), Switchboard(browser)
    browser.open(node.url)
    await page.click("#add-flag")
    page.fill("#new-name", "shop.nav")
    await page.click("#new-who [value=segments]")
    for leave in (lambda: browser.press(Keys.ESCAPE), lambda: browser.script(CANCEL)):
        await page.click("#new-first-segment")
        await page.shows("#change-heading", "New segment")
        leave()
        await page.shows("#change-heading", "New flag")
        assert page.get("#new-name", "value") == "shop.nav"

    await page.click("#new-first-segment")
    page.fill("#new-name", "shop.staff")
    page.fill("#new-users", "ann")
    await page.shows("#change-diff", "shop.segments.staff")
    await page.click("#change-go")
    await page.confirm("The segment staff")
    await page.shows("#flag-state", "On: the segment staff.")
    assert (await value_of(node))["shop"]["segments"] == {"staff": {"users": {"ann": True}}}
    assert browser.console_errors() == []


PASTE = """
const clipboardData = new DataTransfer();
clipboardData.setData("text/plain", arguments[1]);
document.getElementById(arguments[0]).dispatchEvent(new ClipboardEvent("paste", { clipboardData }));
"""


@pytest_twisted.ensureDeferred
async def test_a_pasted_column_is_shown_and_written_as_separate_names(sandbox, browser):
    node = await secured(sandbox, f"write {ADMIN} ann\n")
    page = Switchboard(browser)
    assert (await node.call("PATCH", "/v1/value", json={"shop": {"nav": NAV}}, headers=AS_ADMIN)).status == 200
    browser.open(node.url)
    await page.sign_in(ADMIN)
    await page.shows("#user", "ann")
    await page.click(row(".shop.nav", ".name"))
    await page.shows("#flag-state", "25%")
    browser.driver.execute_script(PASTE, "kept-out-name", "1001\r\n1002\r\nAcme, Inc.\r\n")
    await page.click("#kept-out-add")
    await page.shows("#change", "Found 3 names: “1001”, “1002”, “Acme, Inc.”")
    await page.confirm("1002")
    await page.shows("#kept-out", "Acme, Inc.")
    value = (await node.call("GET", "/v1/value.json", headers=AS_ADMIN)).json()
    assert set(value["shop"]["nav"]["disabled_for"]["users"]) == {"1001", "1002", "Acme, Inc."}


@pytest_twisted.ensureDeferred
async def test_variants_are_edited_and_a_change_says_who_moves(sandbox, browser):
    [node], page = await shop(sandbox), Switchboard(browser)
    await patch(node, {"nav": {**NAV, "split": {"dark": 1, "light": 1}}})
    browser.open(f"{node.url}/?key=.nav")
    await page.shows("#split-rows .share", "50%")
    await page.click("[aria-label='Remove the variant dark']")
    await page.click("#split-add")
    page.fill("#split-rows > :last-child [name=variant]", "off" + Keys.ENTER)
    await page.shows("#change-problem", "off is reserved")
    await page.click("#change-cancel")
    await page.click("#split-rows > :last-child [name=variant]")
    page.fill("#split-rows > :last-child [name=variant]", "blue")
    await patch(node, {"nav": {"owner": "a colleague"}})
    page.fill("#split-rows > :last-child [name=weight]", "3" + Keys.ENTER)
    await page.confirm("moves 75% of its users")
    await page.shows("#split-rows .share", "75%")
    assert (await value_of(node))["nav"]["split"] == {"blue": 3, "light": 1}
    page.fill("#check-user", "acme")
    variant = FixedFlags(await value_of(node)).variant("nav", "acme")
    await page.shows("#check-result", f"Gets the variant {variant}: the user is listed")
    for width, dark in ((1280, False), (390, True)):
        browser.set_viewport(width, dark=dark)
        assert violations(browser) == []
        assert browser.overflow() == 0


@pytest_twisted.ensureDeferred
async def test_a_switch_that_another_teams_key_hides_is_turned_off_and_names_that_key(sandbox, browser):
    node, page = await secured(sandbox, f"write {ADMIN} ann\n"), Switchboard(browser)
    hidden = {"shop": {"checkout": True}, "shop.checkout": True}
    assert (await node.call("PATCH", "/v1/value", json=hidden, headers=AS_ADMIN)).status == 200
    browser.open(node.url)
    await page.sign_in(await issue(node, "shop", write=[".shop"]))
    await page.shows("#user", "shop")
    await page.click(switch(".shop.checkout"))
    await page.confirm('Programs get ."shop.checkout" instead')
    await page.shows(row(".shop.checkout"), 'Saved, but programs get ."shop.checkout" instead')
    written = (await node.call("GET", "/v1/value", headers=AS_ADMIN)).json()["value"]
    assert written["shop"]["checkout"] is False
