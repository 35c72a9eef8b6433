"""What the dialogs make of the user's input, and what they show."""

import json

import pytest
import pytest_twisted
from selenium.webdriver.common.keys import Keys

from tests.support.browser.actions import NEEDS_BROWSER, patch, value_of
from tests.support.browser.rules_page import RulesPage, node_with
from tests.support.flags.examples import on_for

pytestmark = NEEDS_BROWSER

EXCEPTION = "upload_mb_custom_999_6ef6c6"
LAPTOP = {"width": 1280, "height": 800, "deviceScaleFactor": 1, "mobile": False}
IS_IN_VIEW = """
    const node = document.querySelector(arguments[0]);
    const { left, top, bottom } = node.getBoundingClientRect();
    return [top + 4, bottom - 4].every((y) => node.contains(document.elementFromPoint(left + 12, y)));
"""


@pytest.fixture
def page(browser):
    return RulesPage(browser)


async def report_checks(node, *names):
    checks = [{"names": names, "type": "boolean", "default": True}]
    assert (await node.call("POST", "/v1/usage", json={"program": "orders", "checks": checks})).status == 200


def copy_of(shop):
    return json.dumps({"copied_flag": ".shop.nav", "document": {"shop": shop}, "settings": []})


async def paste(page, text):
    await page.press("#paste-flag")
    page.browser.driver.execute_cdp_cmd("Input.insertText", {"text": text})


@pytest_twisted.ensureDeferred
async def test_a_variant_that_a_colleague_adds_meanwhile_stays(sandbox, browser, page):
    node = await node_with(sandbox, {"nav": on_for(percent=100) | {"split": {"a": 50, "b": 50}}})
    browser.open(f"{node.url}/?key=.nav")
    await page.shows("#split-rows [name=weight]")
    page.fill("#split-rows [name=weight]", "60")
    await patch(node, {"nav": {"split": {"c": 10}}})
    await page.shows("#flag-state", "c")
    await page.press("#split-go")
    await page.confirm()
    assert (await value_of(node))["nav"]["split"] == {"a": 60, "b": 50, "c": 10}


@pytest_twisted.ensureDeferred
async def test_a_new_flag_takes_a_full_name_and_an_array_of_users(sandbox, browser, page):
    node = await node_with(sandbox, {"shop": {"nav": True, "ads": {"top": True}}, "x": {"a": True}, "ads": {"b": True}})
    browser.open(node.url)
    await page.press("#add-flag")
    page.choose("#new-group", "shop")
    for typed, full_name in (
        ("cart", "shop.cart"),
        ("menu.cart", "shop.menu.cart"),
        ("shop.cart", "shop.cart"),
        ("x.sale", "x.sale"),
        ("ads.sale", "shop.ads.sale"),
        (".pay.cart", "pay.cart"),
        (".shop.cart", "shop.cart"),
    ):
        page.fill("#new-name", typed)
        await page.until("document.querySelector('#change-diff dd')?.textContent === arguments[0]", full_name)
    await page.press("#new-who [value=users]")
    page.fill("#new-users", '["ann","bob"]')
    await page.confirm("bob")
    assert sorted((await value_of(node))["shop"]["cart"]["enabled_for"]["users"]) == ["ann", "bob"]


@pytest_twisted.ensureDeferred
async def test_a_second_segment_can_be_created_first(sandbox, browser, page):
    node = await node_with(sandbox, {"shop": {"nav": True, "segments": {"staff": {"users": ["ann"]}}}})
    browser.open(node.url)
    await page.press("#add-flag")
    page.fill("#new-name", "cart")
    await page.press("#new-who [value=segments]")
    await page.press("#new-segments [value=staff]")
    await page.press("#new-first-segment")
    page.fill("#new-name", "beta")
    page.fill("#new-users", "bob")
    await page.shows("#change-diff", "bob")
    await page.press("#change-go")
    await page.shows("#change-heading", "New flag")
    await page.confirm("beta")
    assert sorted((await value_of(node))["shop"]["cart"]["enabled_for"]["segments"]) == ["beta", "staff"]


@pytest_twisted.ensureDeferred
async def test_a_paste_keeps_the_description_and_the_owner(sandbox, browser, page):
    labels = {"description": "The new menu", "owner": "pam"}
    node = await node_with(sandbox, {"shop": {"nav": on_for(percent=5) | labels}})
    browser.open(node.url)
    await paste(page, copy_of({"nav": on_for(percent=20) | {"description": "A test", "owner": "ann"}}))
    await page.confirm("20%")
    assert (await value_of(node))["shop"]["nav"] == on_for(percent=20) | labels


@pytest_twisted.ensureDeferred
async def test_paste_says_why_it_is_disabled_for_an_identical_flag(sandbox, browser, page):
    shop = {"nav": on_for(percent=5)}
    node = await node_with(sandbox, {"shop": shop})
    browser.open(node.url)
    await paste(page, copy_of(shop))
    await page.shows("#change-diff", "There is nothing to paste")
    assert not browser.usable("change-go")


@pytest_twisted.ensureDeferred
async def test_a_laptop_shows_the_warning_of_a_removal_and_the_buttons_of_a_long_paste(sandbox, browser, page):
    node = await node_with(sandbox, {"shop": {"ads": on_for(percent=5) | {"enabled": False}, "browser_flags": ["ads"]}})
    await report_checks(node, "shop.ads")
    browser.open(f"{node.url}/?key=.shop.ads")
    browser.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", LAPTOP)
    await page.press("#key-remove")
    await page.shows("#change-diff .news", "removing it turns it on")
    assert browser.script(IS_IN_VIEW, "#change-diff .news")
    assert page.get("#change-diff", "scrollHeight") == page.get("#change-diff", "clientHeight")
    assert "still check" not in browser.text("change")
    await page.press("#change-cancel")

    await page.press("#crumbs a")
    segments = {f"team_{number}": {"users": [f"user_{number}"]} for number in range(10)}
    await paste(page, copy_of({"nav": on_for(segments=[*segments]), "segments": segments}))
    await page.shows("#change-diff", "team_9")
    assert page.get("#change", "scrollHeight") > page.get("#change", "clientHeight")
    assert browser.script(IS_IN_VIEW, "#change-go")


@pytest.mark.without("ofrep-public")
@pytest_twisted.ensureDeferred
async def test_unpublishing_and_removing_an_exception_leave_no_key_and_no_note(sandbox, browser, page):
    shop = {"nav": True, "upload_mb": 25}
    exception = {EXCEPTION: on_for(users=["acme"]), "exceptions": {"upload_mb": {EXCEPTION: 500}}}
    node = await node_with(sandbox, {"shop": shop | exception | {"browser_flags": ["nav"]}})
    await report_checks(node, "shop.nav")
    browser.open(f"{node.url}/?key=.shop.nav")
    await page.press("#usage-public")
    await page.shows("#change-diff", "stops being public")
    assert not browser.shown("change-notes")
    await page.confirm()
    await page.until("!document.getElementById('usage-public').checked")
    await page.press("#usage-public")
    await page.shows("#change-diff", "This node has none")
    await page.press("#change-cancel")

    await page.visit(".shop.upload_mb")
    await page.press("#exceptions [aria-label^=Remove]")
    await page.shows("#change-diff", "25 for everyone")
    assert not browser.shown("change-notes")
    await page.confirm()
    await page.press("#crumbs a")
    await page.lists(".shop.nav", ".shop.upload_mb")
    assert (await value_of(node))["shop"] == shop | {"exceptions": {"upload_mb": {}}}


@pytest_twisted.ensureDeferred
async def test_an_exception_disappears_at_its_expiry(sandbox, browser, page):
    exception = {EXCEPTION: on_for(), "exceptions": {"upload_mb": {EXCEPTION: 500}}}
    node = await node_with(sandbox, {"upload_mb": 25, **exception})
    browser.open(node.url)
    await page.lists(".upload_mb")
    await patch(node, {EXCEPTION: {"enabled_for": {"users": {"acme": True}}}}, "for=3")
    await page.lists(".upload_mb", f".{EXCEPTION}")
    await page.lists(".upload_mb")


@pytest_twisted.ensureDeferred
async def test_escape_asks_before_it_discards_edited_json(sandbox, browser, page):
    node = await node_with(sandbox, {"shop": {"currencies": ["EUR"]}})
    for query, opener, dialog in (("", "#edit", "writing"), ("?key=.shop.currencies", "#key-edit", "change")):
        browser.open(f"{node.url}/{query}")
        await page.press(opener)
        await page.until("document.getElementById(arguments[0]).value.includes('EUR')", f"{dialog}-text")
        page.fill(f"#{dialog}-text", "[1")
        for _ in range(2):
            browser.press(Keys.ESCAPE)
            await page.shows("#discarding")
            browser.press(Keys.ESCAPE)
            await page.lacks("#discarding")
        assert browser.shown(dialog)
        assert page.get(f"#{dialog}-text", "value") == "[1"
        browser.press(Keys.ESCAPE)
        page.check_accessibility("the question")
        await page.press("#discarding-go")
        await page.lacks(f"#{dialog}")
    assert browser.console_errors() == []
