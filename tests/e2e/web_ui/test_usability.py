"""The list of keys on a phone, by keyboard, with hostile text, under axe, and with 2,000 keys."""

from typing import Any
from urllib.parse import urlencode

import pytest
import pytest_twisted
from selenium.webdriver.common.keys import Keys

from onevalue.document.paths import path_text
from tests.lab.sandbox import Node, Sandbox, free_address
from tests.support.browser.actions import NEEDS_BROWSER, SMALL_TARGETS, patch, shop, value_of, violations
from tests.support.browser.chromium import Browser
from tests.support.browser.shop import ON_OFF, SHOP
from tests.support.browser.switchboard import Switchboard, row, switch
from tools.bench.deadlines import Deadline

pytestmark = NEEDS_BROWSER

WATCH_ROWS = """
    window.touched = new Set();
    const note = (e) => touched.add((e.closest ? e : e.parentNode)?.closest(".key")?.dataset.path ?? "list");
    const observer = new MutationObserver((records) => records.forEach(({ target }) => note(target)));
    const everything = { subtree: true, childList: true, attributes: true, characterData: true };
    for (const id of ["switches", "settings"]) observer.observe(document.getElementById(id), everything);
"""
TIME_TO_ROWS = """
    new MutationObserver((_, observer) => {
      if (document.querySelector(".key") === null) return;
      observer.disconnect();
      requestAnimationFrame(() => setTimeout(() => (window.usableMs = performance.now())));
    }).observe(document, { subtree: true, childList: true });
"""
"""Records when the first frame with rows has been rendered."""
MARKUP = "<img src=x onerror=alert(1)>"


@pytest_twisted.ensureDeferred
async def test_a_kill_switch_takes_three_taps_on_a_phone(sandbox: Sandbox, browser: Browser) -> None:
    """The link, the switch and the confirmation, without scrolling. Every target is at least 44 px."""
    missing = ["--join", f"{free_address()},{free_address()}", "--join-timeout", "1"]  # an incident, with its banner
    [node], page = await shop(sandbox, options=missing), Switchboard(browser)
    await patch(node, {"pay": {"refunds": False}}, "for=600")
    browser.open(f"{node.url}/?key=.shop.checkout", 390, touch=True)
    await page.shows("#audit-entries li")
    assert browser.script(SMALL_TARGETS) == []
    assert browser.script("return document.querySelector('.key').getBoundingClientRect().bottom < innerHeight")
    await page.tap(switch(".shop.checkout"))
    await page.shows("#change-diff", "true → false")
    assert browser.focused() == "change-heading"  # a field would bring up the keyboard
    assert browser.script(SMALL_TARGETS) == []
    await page.tap("#change-go")
    await page.shows(row(".shop.checkout", ".receipt"), "Undo")
    assert (await value_of(node))["shop"]["checkout"] is False
    for link, shown in (("#crumbs a", row(".shop.rps")), ("[data-view=history]", "#audit-entries li")):
        await page.click(link)
        await page.shows(shown)
        assert (browser.script(SMALL_TARGETS), browser.overflow()) == ([], 0)
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_keys_are_changed_by_keyboard_alone(sandbox: Sandbox, browser: Browser) -> None:
    [node], page = await shop(sandbox), Switchboard(browser)

    async def tab_to(selector: str) -> None:
        browser.script("document.querySelector(arguments[0]).id = 'next'", selector)
        browser.tab_to("next")
        browser.script("document.activeElement.removeAttribute('id')")

    async def confirm(selector: str) -> None:
        await page.shows("#change-go:not([aria-disabled])")
        browser.press("INC-9" + Keys.ENTER)
        await page.lacks("#change")
        await page.until("document.activeElement.matches(arguments[0])", selector)

    browser.open(node.url)
    await page.shows(row(".shop.rps"))
    browser.press("/", "storefront")
    await tab_to(switch(".shop.checkout"))
    browser.press(Keys.SPACE)
    await confirm(switch(".shop.checkout"))
    await tab_to(row(".shop.rps", "input"))
    browser.press("1" + Keys.ESCAPE)
    assert page.get(row(".shop.rps", "input"), "value") == "800"
    await tab_to(row(".shop.theme", "select"))
    browser.press(Keys.ARROW_DOWN, Keys.TAB, Keys.ENTER)
    await confirm(row(".shop.theme", "select"))
    assert (await value_of(node))["shop"] == {**SHOP["shop"], "checkout": False, "theme": "summer"}
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_names_descriptions_and_messages_stay_text(sandbox: Sandbox, browser: Browser) -> None:
    odd = {"description": MARKUP, "x-owner": MARKUP, "additionalProperties": {"description": MARKUP, "maximum": 9}}
    [node], page = await shop(sandbox, schema={"properties": {MARKUP: odd}}), Switchboard(browser)
    names = [MARKUP, "a.b", 'say "hi"', "", "__proto__", "$&", "a&b#c", "ü\\"]
    value: Any = {MARKUP: {**dict.fromkeys(names, True), "a b": 1, "f": {**ON_OFF, "metadata": {"owner": MARKUP}}}}
    await node.call("PUT", f"/v1/value?{urlencode({'author': MARKUP, 'message': MARKUP})}", json=value)
    browser.open(node.url, 320)
    await page.shows(row(path_text((MARKUP, MARKUP))), f"{MARKUP} · ")
    assert (violations(browser), browser.overflow()) == ([], 0)
    page.fill(row(path_text((MARKUP, "a b")), "input"), "10")
    await page.shows(".key .fault", " must be at most 9")
    for name in names:
        path = path_text((MARKUP, name))
        await page.click(row(path, ".name"))
        await page.lists(path)
        await page.shows("#audit-entries", MARKUP)
        await page.click(switch(path))
        await page.shows("#change-diff", f"{path[1:]}: true → false")
        assert browser.text("change-heading") == f"Turn off {path[1:]}?"
        assert browser.script("return document.images.length") == 0
        if name == "a.b":
            await page.confirm()
        browser.driver.back()
    assert await value_of(node) == {MARKUP: {**value[MARKUP], "a.b": False}}
    assert browser.console_errors() == []


@pytest.mark.parametrize(
    "layouts",
    [((1280, False), (390, True)), ((1280, True), (390, False))],
    ids=["light-desktop-dark-phone", "dark-desktop-light-phone"],
)
@pytest_twisted.ensureDeferred
async def test_axe_finds_nothing(sandbox: Sandbox, browser: Browser, layouts: tuple[tuple[int, bool], ...]) -> None:
    [node], page = await shop(sandbox), Switchboard(browser)
    await patch(node, {"pay": {"refunds": False}}, "for=600&author=ann")
    await node.call("PUT", "/v1/rollout", json={"id": "r", "on": ["n1"], "next": {**await value_of(node), "v": 2}})

    def check(what: str) -> None:
        for width, dark in layouts:
            browser.set_viewport(width, dark=dark)
            assert (violations(browser), browser.overflow()) == ([], 0), (what, width, dark)

    browser.open(node.url)
    await page.click(switch(".shop.flags.menu"))
    await page.shows("#change-go:not([aria-disabled])")
    check("the confirmation")
    await page.confirm()
    page.fill(row(".shop.rps", "input"), "9000")
    await page.shows(".key .fault")
    await page.shows(".receipt")
    check("the keys")
    if not browser.shown("add"):
        await page.click("#tools-toggle")
    await page.click("#add")
    page.fill("#change-path", "a")
    page.fill("#change-text", "[1,]")
    await page.shows("#change-place")
    check("the editor for one key")
    await page.click("#change-cancel")
    await page.click("[data-view=history]")
    await page.shows("#audit-entries li")
    check("the history")
    await page.click("#routine-count")
    await page.click("#routine-list a")
    await page.shows(".single")
    await page.shows("#audit-entries li")
    check("one key")
    assert browser.console_errors() == []


async def with_2000_keys(sandbox: Sandbox) -> Node:
    """Start a node with 40 teams of 25 switches and 25 numbers. The value is too large for an event."""
    node = await sandbox.node("n1").start()
    team = {f"key_{number:02}": True if number % 2 else number for number in range(50)}
    await node.call("PUT", "/v1/value", json={f"team_{number:02}": team for number in range(40)})
    return node


@pytest.mark.without("value-dir")  # 2,000 files take seconds to write
@pytest_twisted.ensureDeferred
async def test_a_change_touches_only_its_row(sandbox: Sandbox, browser: Browser) -> None:
    node, page = await with_2000_keys(sandbox), Switchboard(browser)
    browser.open(node.url)
    await page.shows("#switches-count", "1000 on")
    browser.script("const now = Date.now(); Date.now = () => now")  # or "just now" would age
    await patch(node, {"team_10": {"key_01": False}})  # rows that aged since the last redraw change with this one
    await page.shows("#switches-count", "999 on, 1 off")
    browser.script(WATCH_ROWS)
    await patch(node, {"team_15": {"key_00": 7}}, "author=tom")
    await page.click(switch(".team_00.key_01"))
    await page.confirm()
    await page.shows("#switches-count", "998 on, 2 off")
    assert page.get(row(".team_15.key_00", "input"), "value") == "7"
    assert browser.script("return [...touched].sort()") == [".team_00.key_01", ".team_15.key_00"]
    assert browser.console_errors() == []


@pytest.mark.timed
@pytest.mark.without("value-dir")  # as above
@pytest_twisted.ensureDeferred
async def test_2000_keys_are_shown_on_each_load(sandbox: Sandbox, browser: Browser) -> None:
    """From the start of the navigation to the first frame with rows, each time after a write. The best of six."""
    node, page = await with_2000_keys(sandbox), Switchboard(browser)
    script = browser.driver.execute_cdp_cmd("Page.addScriptToEvaluateOnNewDocument", {"source": TIME_TO_ROWS})
    times_ms: list[float] = []
    try:
        for load in range(6):
            await patch(node, {"load": load})
            browser.open(node.url)
            await page.until("window.usableMs")
            times_ms.append(browser.script("return usableMs"))
    finally:
        browser.driver.execute_cdp_cmd("Page.removeScriptToEvaluateOnNewDocument", script)
    Deadline.PAGE.record(min(times_ms) / 1000)
