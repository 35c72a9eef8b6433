"""What programs check, on the page in Chromium. The tests post the programs' reports to a real node."""

import pytest
import pytest_twisted
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys

from tests.lab.secured_processes import ADMIN, AS_ADMIN, READER, issue, secured
from tests.support.browser.actions import NEEDS_BROWSER, patch, replace, value_of
from tests.support.browser.rules_page import RulesPage, node_with
from tests.support.browser.switchboard import row, switch

pytestmark = NEEDS_BROWSER

MARKUP = "<img src=x onerror=alert(1)>"
DOCUMENT = {
    "shop": {
        "ads": {"enabled": True, "enabled_for": {"rules": {"pro": {"plan": "pro"}}}},
        "checkout": True,
        "limits": {"orders": 5},
        "nav": True,
    }
}
CHECKS = [
    {"names": ["shop.check_out", "shop.nav"], "type": "boolean", "default": True},
    {"names": ["shop.ads"], "type": "boolean", "attributes": ["targetingKey", "plan", "country_code"]},
    {"names": ["shop.limits.orders"], "type": "string", "attributes": ["tier"]},
]
STOP_CLOCK = "window.nowMs = performance.now(); performance.now = () => nowMs"
COUNT_POLLS = """
    const node = fetch;
    window.polls = 0;
    fetch = (path, options) => {
      if (path === "v1/page/usage") polls += 1;
      return node(path, options);
    };
"""
SET_HIDDEN = """
    Object.defineProperty(document, "hidden", { value: arguments[0], configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
"""
REPORT_BEFORE_A_LOST_RACE = """
    const [report, node] = [arguments[0], fetch];
    fetch = async (path, options) => {
      if (options.method !== "PATCH") return node(path, options);
      fetch = node;
      const headers = { "Content-Type": "application/json" };
      await node("v1/usage", { method: "POST", headers, body: JSON.stringify(report) });
      return new Response('{"detail": "the value has changed"}', { status: 412 });
    };
"""


async def report(node, checks, program="orders", headers=None, **fields):
    body = {"program": program, "checks": checks, **fields}
    response = await node.call("POST", "/v1/usage", json=body, headers=headers)
    assert response.status == 200, response.text


def booleans(*names):
    return [{"names": names, "type": "boolean"}]


@pytest.fixture
def page(browser):
    return RulesPage(browser)


async def checked_shop(sandbox):
    node = await node_with(sandbox, DOCUMENT)
    await report(node, CHECKS)
    return node


@pytest_twisted.ensureDeferred
async def test_confirmations_show_notes_apart_from_warnings(sandbox, browser, page):
    node = await checked_shop(sandbox)
    browser.open(node.url)
    await page.press(switch(".shop.checkout"))
    await page.shows("#change-notes", "no program has reported a check of .shop.checkout")
    await page.shows("#change-notes", "orders checks shop.check_out, which does not exist")
    assert page.each("#change-diff .news", "textContent") == []
    assert browser.text("change-go") == "Turn off"
    page.check_accessibility("a switch")
    await page.confirm()

    await page.press(row(".shop.ads", ".name"))
    await page.press("#rules-add")
    await page.lacks("#change-notes")
    await page.enter_rule(("country", "is", "DE"))
    await page.shows("#change-notes", "orders has never passed country")
    await page.press("#change-cancel")
    await page.visit(".shop.nav")
    await page.press("#key-remove")
    await page.shows("#change-notes", "orders still checks .shop.nav, and would get its default: true")
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_an_edit_and_an_undo_show_notes_and_do_not_count_as_a_program(sandbox, browser, page):
    node = await checked_shop(sandbox)
    await patch(node, {"shop": {"checkout": False, "text": "long " * 5000}})  # the page must get /v1/value
    browser.open(node.url)
    await page.press("#history li:first-child > button")
    await page.shows("#writing-notes", "orders checks shop.check_out")
    page.check_accessibility("an undo")
    await page.press("#writing-cancel")
    await page.press("#edit")
    await page.until("document.getElementById('writing-text').value !== ''")
    replace(browser, '"nav"', '"menu"')
    await page.shows("#writing-notes", "orders still checks .shop.nav")
    assert "HTTP clients" not in (await node.call("GET", "/v1/page/usage")).json()["not_reporting"]


@pytest_twisted.ensureDeferred
async def test_a_note_that_changes_neither_delays_nor_fails_a_write(sandbox, browser, page):
    node = await checked_shop(sandbox)
    browser.open(f"{node.url}/?key=.shop.ads")
    await page.press("#rules-add")
    await page.enter_rule(("plan", "is", "team"))
    await page.shows("#change-go:not([aria-disabled])")
    browser.script(STOP_CLOCK)  # so a delay would never end
    await report(node, booleans("shop.ads"), "billing")  # it passes no plan
    await patch(node, {"other": 1})
    await page.shows("#change-notes", "billing")
    assert browser.usable("change-go")
    browser.script(REPORT_BEFORE_A_LOST_RACE, {"program": "search", "checks": booleans("shop.ads")})
    await page.confirm()
    await page.shows("#flag-state", "team")


@pytest_twisted.ensureDeferred
async def test_a_key_shows_its_notes_and_suggests_the_attributes_that_programs_pass(sandbox, browser, page):
    node = await checked_shop(sandbox)
    browser.open(f"{node.url}/?key=.shop.ads", dark=True)
    await page.shows("#key-notes", ".shop.ads is checked by orders")
    assert "Note: .shop.ads is checked" not in browser.text("key-notes")
    await page.shows("#check-passed", "country_code, plan")
    await page.press("#rules-add")
    assert page.each(".rule-fields > datalist option[label*=programs]", "value") == ["country_code", "plan"]
    await page.press("#change-cancel")

    browser.script(STOP_CLOCK)  # so only a change refreshes the notes
    page.choose("#kept-out-kind", "Attribute")
    assert page.each("#kept-out-attributes option", "value") == ["country_code", "plan"]
    await patch(node, {"shop": {"ads": {"disabled_for": {"country": {"DE": True}}}}})
    await page.shows("#key-notes", "orders has never passed country")
    page.check_accessibility("a flag")
    await report(node, CHECKS, "billing")
    browser.script("nowMs += 10_001")
    await page.shows("#key-notes", "billing")

    await page.visit(".shop.limits.orders")
    await page.shows("#key-notes", "as a string")
    await page.press("#exceptions-add")
    assert page.each("#change-fields option[label*=programs]", "value") == ["tier"]


@pytest.mark.parametrize("is_phone", [False, True])
@pytest_twisted.ensureDeferred
async def test_the_list_shows_last_checks_and_creates_an_unknown_name(sandbox, browser, page, is_phone):
    node = await checked_shop(sandbox)
    await report(node, booleans("shop.limits.strict", "shop.nav.blue"), "billing", partial=True)
    page.is_phone = is_phone
    browser.open(node.url, 360 if is_phone else 1280, touch=is_phone, dark=is_phone, calm=True)
    await page.shows(row(".shop.nav", ".last-check"), "checked now")
    await page.shows(row(".shop.checkout", ".last-check"), "no reported check")
    await page.press("#tools-toggle")
    await page.shows("#silent", "of records")
    await page.press("#silent")
    await page.lists(".shop.checkout")
    await page.shows("#list-hint", "some reads of billing")

    browser.driver.find_element(By.CSS_SELECTOR, "#unknown-names summary").send_keys(Keys.ENTER)
    await page.shows("#unknown-names ul", "shop.check_out checked by orders")
    await page.shows("#unknown-names ul", "shop.nav.blue checked by billing")
    assert page.each("#unknown-names button", "ariaLabel") == ["Create shop.check_out", "Create shop.limits.strict"]
    page.check_accessibility("the list")
    browser.press(Keys.TAB, Keys.TAB, Keys.ENTER)
    await page.until("document.querySelector('#new-flag option[label*=programs][value=country_code]')")
    page.check_accessibility("the new flag")
    await page.confirm("shop.limits.strict")
    await page.shows("#key-notes", ".shop.limits.strict is checked by billing")
    await page.press("#crumbs a")
    await page.shows("#unknown-names summary", "2 unknown names")
    assert "strict" in (await value_of(node))["shop"]["limits"]
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_only_names_within_the_scope_of_the_token_can_be_created(sandbox, browser, page):
    node = await secured(sandbox, f"write {ADMIN} ann\nread {READER}\n")
    await report(node, booleans("pay.cards", "shop.cart"), headers=AS_ADMIN)
    browser.open(node.url)
    await page.sign_in(await issue(node, "storefront", write=[".shop"]))
    await page.press("#unknown-names summary")
    await page.shows("[aria-label='Create pay.cards'][aria-disabled][title*=scope]")
    await page.press("[aria-label='Create shop.cart']")
    await page.confirm("shop.cart")


@pytest_twisted.ensureDeferred
async def test_reported_names_stay_text(sandbox, browser, page):
    node = await node_with(sandbox, DOCUMENT)
    checks = [{"names": [MARKUP, "shop.ads"], "type": "boolean", "attributes": [MARKUP]}]
    await report(node, checks, MARKUP, partial=True)
    browser.open(f"{node.url}/?filter=silent")
    await page.press("#unknown-names summary")
    await page.shows("#unknown-names li", f"{MARKUP} checked by {MARKUP}")
    await page.lacks("#unknown-names button")  # the form would replace the spaces
    await page.shows("#list-hint", MARKUP)
    await page.press(switch(".shop.checkout"))
    await page.shows("#change-notes", f"{MARKUP} checks {MARKUP}")
    assert page.each("img", "src") == []
    browser.open(f"{node.url}/?key=.shop.ads")
    await page.shows("#key-notes", MARKUP)
    await page.shows("#check-passed", MARKUP)
    assert page.each("img", "src") == []
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_the_list_polls_every_ten_seconds_while_it_is_visible(sandbox, browser, page):
    node = await checked_shop(sandbox)
    browser.open(node.url)
    await page.shows("#unknown-names")
    browser.script(STOP_CLOCK + ";" + COUNT_POLLS + "nowMs += 10_001")
    await page.until("polls === 1")
    await report(node, booleans("shop.checkout"))
    await patch(node, {"shop": {"a": True}})
    await page.shows(switch(".shop.a"))
    browser.script("nowMs += 9_000")
    await patch(node, {"shop": {"b": True}})
    await page.shows(switch(".shop.b"))
    assert browser.script("return polls") == 1
    browser.script("nowMs += 60_000;" + SET_HIDDEN, True)
    assert browser.script("return polls") == 1
    browser.script(SET_HIDDEN, False)
    await page.shows(row(".shop.checkout", ".last-check"), "checked now")


@pytest.mark.parametrize("has_reports", [False, True])
@pytest_twisted.ensureDeferred
async def test_without_reports_or_with_failing_requests_the_page_has_nothing_new(sandbox, browser, page, has_reports):
    node = await node_with(sandbox, DOCUMENT)
    if has_reports:
        await report(node, CHECKS)
    browser.open(node.url)
    if has_reports:
        await page.shows("#unknown-names")
        browser.script("const node = fetch; fetch = (path, options) => node(path.replace('usage', 'none'), options)")
        browser.script("const now = performance.now.bind(performance); performance.now = () => now() + 10_001")
    await page.shows(switch(".shop.nav"))
    browser.script("history.pushState(null, '', '?filter=silent'); dispatchEvent(new Event('popstate'))")
    await page.shows("#list-hint", "cannot tell")
    await page.lists()
    await page.press("#silent")
    await page.shows(switch(".shop.nav"))
    for selector in ("#unknown-names", "#silent", ".last-check", "#board-problem"):
        await page.lacks(selector)
    await page.press(row(".shop.nav", ".name"))
    await page.press(switch(".shop.nav"))
    await page.confirm()
    await page.shows(row(".shop.nav", ".receipt"), "Saved")
    assert not browser.shown("key-notes")
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_a_flag_that_was_just_created_is_not_called_unchecked(sandbox, browser, page):
    node = await checked_shop(sandbox)
    browser.open(node.url)
    await page.press("#add-flag")
    page.fill("#new-name", "wallet")
    await page.confirm("shop.wallet")
    await page.shows("#key-notes", "orders checks shop.check_out")
    assert "no program has reported" not in page.get("#key-notes", "textContent")


@pytest_twisted.ensureDeferred
async def test_removing_a_killed_flag_whose_default_is_true_says_that_it_turns_on(sandbox, browser, page):
    node = await checked_shop(sandbox)
    await patch(node, {"shop": {"nav": False}})
    browser.open(f"{node.url}/?key=.shop.nav")
    await page.press("#key-remove")
    await page.shows("#change-diff .news", "removing it turns it on")
    await page.shows("#change-go", "Remove anyway")
    await page.press("#change-cancel")
    await page.press("#crumbs a")
    await page.press("#edit")
    await page.until("document.getElementById('writing-text').value !== ''")
    replace(browser, '"nav"', '"menu"')
    await page.shows("#writing-warnings", "removing it turns it on")
    await page.shows("#writing-go", "Save anyway")
    assert browser.console_errors() == []
