"""A flag's own view in Chromium."""

from selenium.webdriver.common.keys import Keys

from tests.support.page_actions import NEEDS_BROWSER, violations
from tests.support.secured_processes import ADMIN, AS_ADMIN, issue, secured
from tests.support.switchboard import ON_OFF, Switchboard, row, switch
from tests.support.waiting import ensure_deferred

pytestmark = NEEDS_BROWSER

NAV = {"enabled": True, "enabled_for": {"percent": 25, "users": {"acme": True, "<b>": True}}}


@ensure_deferred
async def test_an_audience_is_edited_and_evaluated_without_json(sandbox, browser):
    node, page = await secured(sandbox, f"write {ADMIN} ann\n"), Switchboard(browser)

    async def patch(**shop):
        assert (await node.call("PATCH", "/v1/value", json={"shop": shop}, headers=AS_ADMIN)).status == 200

    await patch(nav=NAV, broken={**ON_OFF, "state": "on"})
    browser.open(node.url)
    await page.click("#sign-in")
    await page.sign_in(await issue(node, "sales", write=[".shop.nav.enabled_for"]))
    await page.shows("#user", "sales")
    await page.shows(row(".shop.broken", ".badge"), "invalid")
    await page.shows(row(".shop.nav", ".rules"), "25% + 2 users")
    await page.click(row(".shop.nav", ".rules"))
    page.fill("#trial-user", "ann@example.com")
    page.fill("#percent", "0" + Keys.ENTER)
    await page.confirm("25 → 0")
    await page.shows("#trial-result", "false: not listed")
    assert page.is_locked(switch(".shop.nav"))
    page.fill("#member", "ann@example.com" + Keys.ENTER)
    await page.confirm("added")
    await page.shows("#trial-result", "true: the user is listed")
    await page.click("[aria-label='Remove <b> from users']")
    await patch(nav={"enabled": False})
    await page.confirm("will be off")
    await page.shows("#flag-state", "Off; when on: the users acme, ann@example.com.")
    for width, dark in ((1280, False), (390, True)):
        browser.set_viewport(width, dark=dark)
        assert (violations(browser), browser.overflow()) == ([], 0)
    browser.driver.get(f"{node.url}/?key=.shop.flags.menu")
    await page.shows("#flag-rules", "fractional")
    assert browser.console_errors() == []
