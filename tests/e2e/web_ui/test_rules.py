"""A product manager says who gets a flag or a value in Chromium, without JSON. A Python client follows."""

import pytest
import pytest_twisted

import onevalue
from onevalue.flags.audiences.comparisons import COMPARISONS
from tests.support.browser.actions import NEEDS_BROWSER, patch, value_of, violations
from tests.support.browser.rules_page import RulesPage, node_with
from tests.support.browser.switchboard import row
from tests.support.flags.examples import EXAMPLES, on_for, with_rule
from tests.support.waiting import eventually

pytestmark = NEEDS_BROWSER

USERS = [f"user-{number}" for number in range(1000)]


async def a_tenth_of_pro_customers_in_germany(page):
    await page.press("#add-flag")
    page.fill("#new-name", "nav")
    await page.press("#new-who [value=rule]")
    await page.enter_rule(("plan", "is", "pro"), ("country", "is", "DE"), form="#new-flag", percent="10")
    await page.shows("#change-diff", "10% of users with plan pro and country DE")
    assert page.each(".condition:first-child select option", "value") == ["", *COMPARISONS]
    page.check_accessibility("new-flag")
    await page.confirm()
    await page.shows("#usage-code", 'flags.enabled("shop.nav", user=user_id, country=country, plan=plan)')
    await page.lacks("#percent-form")
    page.fill("#check [name=plan]", "pro")
    page.fill("#check [name=country]", "FR")
    await page.shows("#check-result", "Does not get it: the rule for 10% of users with plan pro")
    await page.shows("#check-result", "needs country DE")


async def recent_apps(page):
    await page.visit(".shop.scanner")
    for system, version in (("ios", "2.10"), ("android", "5.1")):
        await page.add_rule(f"from {version}", ("os", "is", system), ("app_version", "is at least version", version))
    await page.shows("#rules li:last-child .or", "OR")
    page.check_accessibility("two-rules")


async def staff_by_email(page):
    await page.visit(".shop.admin")
    await page.add_rule("email ending with @shop.example", ("email", "ends with", "@shop.example"))


async def a_fifth_of_organizations(page):
    await page.visit(".shop.teams")
    await page.add_rule("20% of users (chosen by org)", percent="20", by="org")
    assert {"plan", "email"} <= set(page.each("#change-fields .rule-fields > datalist option", "value"))


async def everyone_except_the_free_plan(page):
    await page.visit(".shop.export")
    await page.add_rule("plan other than free", ("plan", "is not", "free"))


async def a_higher_limit_for_two_weeks(page):
    await page.visit(".shop.upload_mb")
    await page.press("#exceptions-add")
    page.fill("#exception-value", "500")
    page.fill("#exception-users", "acme")
    page.choose("#change-for", "2 weeks")
    await page.shows("#change-diff", "the user acme")
    page.check_accessibility("new-exception")
    await page.confirm()
    await page.shows("#temporary", "acme's trial ends")
    await page.shows("#usage-code", 'flags.get("shop.upload_mb", default, user=user_id)')
    page.fill("#check-user", "acme")
    await page.shows("#check-result", "Gets 500")
    page.check_accessibility("setting")
    await page.press("#audit-exceptions a")
    await page.shows("#audit-entries", "500")
    page.browser.script("history.back()")
    await page.shows("#exceptions")


async def a_warning_is_in_view_with_the_button(page):
    await page.press(row(".shop.export", ".name"))
    await page.press("#rules-add")
    await page.enter_rule(("plan", "is", "pro"), ("country", "is", "DE"), percent="10")
    await page.shows("#change-diff", "10% of users with plan pro and country DE")
    [warning] = page.each("#change-diff .news", "textContent")
    assert "10% of all users" in warning
    assert page.browser.script("""
        document.querySelector("#change").scrollTop = 0;
        const warning = document.querySelector("#change-diff .news");
        const { left, top, bottom } = warning.getBoundingClientRect();
        return [top + 5, bottom - 5].every((y) => document.elementFromPoint(left + 20, y) === warning);
    """)
    await page.click("#change-cancel")
    await page.press("#crumbs a")


async def check_program(flags):
    async def has_last_change():
        return flags.get("shop.upload_mb", 10, user="acme") == 500

    await eventually(has_last_change, 10, "the program has the exception")
    assert flags.get("shop.upload_mb", 10, user="globex") == 25
    assert 70 < sum(flags.enabled("shop.nav", user, plan="pro", country="DE") for user in USERS) < 130
    assert not any(flags.enabled("shop.nav", user, plan="free", country="DE") for user in USERS)
    assert flags.enabled("shop.scanner", os="ios", app_version="2.10.1")
    assert flags.enabled("shop.scanner", os="android", app_version="5.1")
    assert not flags.enabled("shop.scanner", os="ios", app_version="2.9")
    assert flags.enabled("shop.admin", email="ann@shop.example")
    assert not flags.enabled("shop.admin", email="ann@example.com")
    assert 150 < sum(flags.enabled("shop.teams", "ann", org=org) for org in range(1000)) < 250
    assert flags.enabled("shop.export", plan="pro")
    assert not flags.enabled("shop.export", plan="free")


@pytest.mark.parametrize("screen", ["phone", "desktop"])
@pytest_twisted.ensureDeferred
async def test_six_audiences_need_no_json(sandbox, browser, screen):
    unreleased = dict.fromkeys(("scanner", "admin", "teams", "export"), on_for(percent=0))
    node = await node_with(sandbox, {"shop": {"upload_mb": 25, **unreleased}})
    page = RulesPage(browser)
    page.is_phone = screen == "phone"
    browser.open(node.url, 390 if page.is_phone else 1280, dark=page.is_phone, touch=page.is_phone, calm=True)
    await page.shows(row(".shop.upload_mb"))
    await a_tenth_of_pro_customers_in_germany(page)
    await recent_apps(page)
    await staff_by_email(page)
    await a_fifth_of_organizations(page)
    await everyone_except_the_free_plan(page)
    await a_higher_limit_for_two_weeks(page)
    await page.press("#crumbs a")
    [holder] = (await value_of(node))["shop"]["exceptions"]["upload_mb"]
    await page.lists(*(f".shop.{name}" for name in (*unreleased, "nav", "upload_mb", holder)))
    for place in ("#switches", "#temporary", "#history"):
        await page.shows(place, "shop.upload_mb = 500 for the user acme")
        assert holder not in page.get(place, "innerText")
    page.check_accessibility("list")
    flags = onevalue.Nodes([node.url]).watch()
    try:
        await check_program(flags)
    finally:
        flags.stop()
    [trial] = (await node.call("GET", "/v1/status")).json()["temporary"]
    assert trial["for_s"] == 14 * 86400
    if page.is_phone:
        await patch(node, {"shop": {"export": on_for(percent=10)}})
        await a_warning_is_in_view_with_the_button(page)
    await page.press(row(f".shop.{holder}", ".name"))
    await page.shows("#flag-settings", "shop.upload_mb is 500")
    await page.shows("#included .badge", "trial")
    assert browser.console_errors() == []
    assert (
        violations(browser, "label-content-name-mismatch") == []
    )  # last, since axe's canvas makes Chromium log a hint


@pytest_twisted.ensureDeferred
async def test_rules_are_edited_overridden_and_removed_as_a_whole(sandbox, browser):
    node = await node_with(sandbox, {"nav": with_rule(plan=["pro", "team"], percent=10)})
    page = RulesPage(browser)
    browser.open(f"{node.url}/?key=.nav")
    await page.press("[aria-label='Edit the rule r']")
    await page.enter_rule(percent="50")
    await page.shows("#change-diff", "widens the rule r")
    await patch(node, {"nav": with_rule(country="DE")})
    await page.shows("#change-problem", "was changed in the meantime")
    assert page.is_locked("#change-go")
    await page.click("#change-cancel")
    await page.shows("#rules", "DE")
    await page.press("[aria-label='Edit the rule r']")
    await page.enter_rule(percent="50")
    await page.shows("#change-diff", "50%")
    page.check_accessibility("edit-rule")
    await page.confirm()
    assert await value_of(node) == {"nav": with_rule(plan=["pro", "team"], country="DE", percent=50)}

    await page.press("#kept-out-rules-add")
    await page.enter_rule(("seats", "is below", "5"), ("os", "is", "ios"))
    page.choose("#change-for", "1 day")
    await page.confirm("os ios and seats below 5")
    await page.shows("#temporary", "the keep-out rule for os ios and seats below 5 ends")
    assert len(page.each("#temporary li", "id")) == 1
    await page.shows("#audit-entries", "keep-out rule")
    page.check_accessibility("temporary-rule")
    await page.press("#temporary button:last-child")
    await page.confirm("no longer keeps out")
    await page.lacks("#kept-out .rule")

    await page.press("#rules-add")
    await page.enter_rule(("org", "is", "acme"))
    page.fill("[name=rule-name]", "acme")
    page.choose("#change-for", "1 day")
    await page.confirm("org acme")
    await page.shows("#temporary", "the rule acme returns to 0%")
    await page.press("[aria-label='Remove the rule acme']")
    await page.confirm("no longer includes")

    await page.press("#percent-more")
    await page.press("#percent-steps :last-child")
    await page.shows("#change-diff", "On: everyone")
    await page.click("#change-cancel")
    await page.press("[aria-label='Remove the rule r']")
    await page.confirm("nobody")
    await page.shows("#audit-entries", "the rule r, which no longer exists")
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_an_exception_for_a_flag_is_made_permanent_edited_and_removed(sandbox, browser):
    node = await node_with(sandbox, {"theme": "light", "beta": on_for(users=["ann"])})
    page = RulesPage(browser)
    browser.open(f"{node.url}/?key=.theme")
    await page.press("#exceptions-add")
    page.fill("#exception-value", "dark")
    await page.press("#exception-who [value=flag]")
    page.choose("#change-for", "1 day")
    await page.confirm("dark")
    await page.shows("#temporary", "the temporary value of the exception for beta ends")
    await page.press("#temporary button:nth-child(2)")
    await page.confirm()
    await page.lacks("#temporary")
    await page.press("[aria-label='Edit the exception for the user ann']")
    page.fill("#exception-value", "blue")
    await page.confirm("blue")
    await page.shows("#exceptions", '"blue" for the user ann')
    await page.press("[aria-label='Remove the exception for the user ann']")
    await page.confirm("stay in the flag beta")
    await page.shows("#exceptions", 'Everyone gets "light"')
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_a_new_segment_takes_a_rule_and_ignores_other_overrides(sandbox, browser):
    node = await node_with(sandbox, {"sale": False})
    await patch(node, {"sale": True}, "for=3600")
    page = RulesPage(browser)
    browser.open(node.url)
    await page.shows(row(".sale"))
    await page.press("#add-segment")
    await page.shows("#change-diff", "Enter a name")
    assert not browser.shown("change-obstacle")
    page.fill("#new-name", "staff")
    await page.press("#new-who [value=rule]")
    await page.enter_rule(("email", "ends with", "@shop.example"), form="#new-flag")
    await page.confirm("@shop.example")
    await page.shows("#rules", "email ends with @shop.example")
    page.check_accessibility("segment")


@pytest_twisted.ensureDeferred
async def test_each_example_is_shown_and_its_rules_survive_their_form(sandbox, browser):
    examples = {f"team{number}": example for number, example in enumerate(EXAMPLES.values())}
    node = await node_with(sandbox, {team: example.document["shop"] for team, example in examples.items()})
    page = RulesPage(browser)
    browser.open(f"{node.url}/?key=.team0")
    for team, example in examples.items():
        await page.visit(f".{team}.nav")
        for words in example.words:
            await page.shows("#flag-state", words)
        for name in page.each("#audience:not([hidden]) .rule-name", "textContent"):
            await page.press(f"[aria-label='Edit the rule {name}']")
            await page.shows("#change-diff", "The value stays as it is")
            await page.click("#change-cancel")
    assert browser.console_errors() == []
