"""The page's list of keys in Chromium, on real nodes. Related checks share a cluster and a page load."""

import json
import re
from itertools import count

import pytest_twisted
from selenium.webdriver.common.keys import Keys

from tests.lab.sandbox import Sandbox
from tests.support.browser.actions import NEEDS_BROWSER, RECENTLY, patch, shop, value_of
from tests.support.browser.chromium import Browser
from tests.support.browser.shop import ON_OFF, RULES, SHOP
from tests.support.browser.switchboard import Switchboard, row, switch
from tests.support.client.awkward_messages import RECORDED_MESSAGES
from tests.support.waiting import pause, started

pytestmark = NEEDS_BROWSER

SLOW_PREVIEWS = """
    const node = fetch;
    window.previews = 0;
    fetch = async (path, options) => {
      if (options.method === "PATCH" && window.refuses) return Response.json({ detail: "disk full" }, { status: 503 });
      const response = await node(path, options);
      if (path !== "v1/page/preview") return response;
      await new Promise((done) => setTimeout(done, 600));
      previews += 1;
      return response;
    };
"""
"""A phone's connection: a preview takes longer than the interval between two events."""


@pytest_twisted.ensureDeferred
async def test_a_switch_counts_the_hosts_and_can_be_undone(sandbox: Sandbox, browser: Browser) -> None:
    nodes, page = await shop(sandbox, 3), Switchboard(browser)
    await patch(nodes[0], {"pay": {"retries": 3}})  # a write without a difference, which is not announced
    browser.open(nodes[0].url)
    await page.shows(row(".shop.checkout"), "Customers can place orders")
    await page.shows(row(".shop.checkout", ".last"), "PR-1")
    await page.shows(row(".shop.flags.one_click"), "Saved cards")
    await page.shows(row(".shop.flags.one_click", ".owner"), "growth")
    await page.shows("#switches .group", "owner: billing")
    await page.click(switch(".shop.checkout"))
    page.fill("#change-reason", "INC-412")
    page.fill("#change-author", "ann")
    assert page.get("#announcer", "textContent") in {"", "3 of 3 nodes in sync."}
    await page.confirm("shop.checkout: true → false")
    await page.shows(row(".shop.checkout", ".receipt"), "Saved on 3 of 3 nodes")
    assert (await value_of(nodes[2]))["shop"] == {**SHOP["shop"], "checkout": False}
    assert page.get(switch(".shop.checkout"), "ariaChecked") == "false"
    assert re.fullmatch(f"ann · {RECENTLY} · INC-412", page.get(row(".shop.checkout", ".last"), "textContent"))
    await page.shows("#announcer", "shop.checkout is now false, written by ann.")
    await nodes[2].kill()
    await page.click(row(".shop.checkout", ".receipt button"))
    await page.click("#writing-go")
    await page.lacks(row(".shop.checkout", ".receipt"))
    assert await value_of(nodes[0]) == SHOP
    await page.click(switch(".pay.refunds"))
    await page.confirm()
    await page.shows(row(".pay.refunds", ".receipt"), "Saved on 2 of 3 nodes")
    await page.shows("#hosts", "down since", 20)
    await page.shows(row(".pay.refunds", ".receipt"), "Saved on 2 of 3 nodes")
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_each_kind_of_key_can_be_changed(sandbox: Sandbox, browser: Browser) -> None:
    [node], page = await shop(sandbox), Switchboard(browser)
    browser.open(node.url)
    await page.click(switch(".shop.flags.one_click"))
    await page.confirm("The flag will be off for everyone.")
    await page.click(switch(".shop.flags.menu"))
    await page.confirm("The flag will be off for everyone.")
    page.fill(row(".shop.rps", "input"), "many")
    await page.shows(row(".shop.rps", ".fault"), "Enter a number.")
    page.fill(row(".shop.rps", "input"), "9000" + Keys.ENTER)
    await page.shows(row(".shop.rps", ".fault"), " must be at most 5000")
    assert not browser.shown("change")
    page.fill(row(".shop.rps", "input"), "900" + Keys.ENTER)
    await page.confirm("800 → 900")
    page.fill(row(".shop.banner", "input"), 'Say "hi"')
    await page.click(row(".shop.banner", ".primary"))
    await page.confirm()
    page.choose(row(".shop.theme", "select"), "summer")
    await page.click(row(".shop.theme", ".primary"))
    await page.confirm('"winter" → "summer"')
    await page.click(row(".shop.currencies", ".json"))
    assert json.loads(page.get("#change-text", "value")) == ["EUR"]
    page.fill("#change-text", '["EUR",]')
    await page.shows("#change-problem", "railing comma")
    assert not browser.usable("change-go")
    page.fill("#change-text", '["EUR", "USD"]')
    await page.confirm('"USD" added')
    await page.click("#add")
    page.fill("#change-path", "pay.id")
    page.fill("#change-text", str(2**60 + 1))
    await page.confirm(f"{2**60 + 1} added")
    await page.shows(row(".pay.id", ".receipt"), "Saved")
    assert page.get(row(".pay.id", "input"), "value") == str(2**60 + 1)
    await page.click(row(".pay.retries", ".name"))
    await page.click("#key-remove")
    await page.confirm("3 for everyone.\nAfter\nRemoved")
    await page.shows("#board-empty", "There is no key pay.retries.")
    await page.click("#key-add")
    assert page.get("#change-path", "value") == "pay.retries"
    flags = {
        "menu": {**RULES, "targeting": {"if": [True, "off", RULES["targeting"]]}},
        "one_click": {**SHOP["shop"]["flags"]["one_click"], "defaultVariant": "off"},
    }
    changed = {"banner": 'Say "hi"', "currencies": ["EUR", "USD"], "flags": flags, "rps": 900, "theme": "summer"}
    assert await value_of(node) == {"pay": {"id": 2**60 + 1, "refunds": True}, "shop": SHOP["shop"] | changed}
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_other_writers_do_not_get_in_the_way(sandbox: Sandbox, browser: Browser) -> None:
    """Someone writes 10 times a second. Text, focus and errors survive, and a change and its undo touch one key."""
    [node], page = await shop(sandbox), Switchboard(browser)
    written: list[str] = []
    is_writing = True

    async def keep_writing() -> None:
        for number in count():
            if not is_writing:
                return
            await patch(node, {"shop": {f"k{number}": number}}, "author=bot")
            written.append(f"k{number}")
            await pause(0.1)

    async def more_rows() -> None:
        await page.shows(row(f".shop.k{len(written) + 2}"))

    browser.open(node.url)
    await page.shows(row(".shop.rps"))
    writer = started(keep_writing())
    try:
        page.fill(row(".shop.rps", "input"), "90")
        await more_rows()
        browser.script(SLOW_PREVIEWS + "refuses = true")
        browser.press("0" + Keys.ENTER)
        await page.shows("#change-diff", "800 → 900")
        browser.press("INC-")
        await more_rows()
        browser.press("7")
        await page.click("#change-go")
        await page.shows("#change-problem", "Not saved: disk full.")
        await page.until("previews > arguments[0] + 1", browser.script("refuses = false; return previews"))
        assert (browser.text("change-problem"), browser.text("change-news")) == ("Not saved: disk full.", "")
        await patch(node, {"shop": {"rps": 850}})
        await page.shows("#change-news", "changed this key")
        await page.confirm("850 → 900")
        await page.shows(row(".shop.rps", ".last"), "INC-7")
        await page.click(row(".shop.rps", ".receipt button"))
        await page.shows("#diff", '"rps": 850')
        await more_rows()
        await page.click("#writing-go")
        await page.lacks("#writing")
    finally:
        is_writing = False
        await writer
    others = {name: int(name[1:]) for name in written}
    assert await value_of(node) == {**SHOP, "shop": {**SHOP["shop"], **others, "rps": 850}}
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_overrides_and_rollouts_are_badges(sandbox: Sandbox, browser: Browser) -> None:
    [node], page = await shop(sandbox), Switchboard(browser)
    await patch(node, {"shop": {"flags": {"one_click": {"defaultVariant": "off"}}}}, "for=600")
    await node.call("PUT", "/v1/rollout", json={"id": "r", "on": ["n1"], "next": {**await value_of(node), "v": 2}})
    browser.open(node.url)
    await page.shows(row(".v", ".badge.rollout"), "rollout to 2")
    await page.shows("#rollout", "v: 2 added")
    await page.shows(row(".shop.flags.one_click", ".badge.override"), "9 min")
    await page.click("[aria-label='Turn on now: shop.flags.one_click.defaultVariant']")
    await page.confirm("\ton\nthen\ton\ton")
    await page.lacks(".badge.override")
    await page.click(switch(".shop.checkout"))
    page.choose("#change-for", "15 minutes")
    await page.confirm()
    await page.shows(row(".shop.checkout", ".badge.override"), "turns on in 14 min")
    await page.shows("#temporary", "shop.checkout is off until")
    await page.click("[aria-label='Extend: shop.checkout']")
    page.choose("#change-for", "4 hours")
    await page.shows("#change-diff .forecast", "After")
    await page.confirm()
    await page.shows("#temporary", "4 h 14 min left")  # added to the time that was left
    await page.click(switch(".shop.checkout"))
    page.choose("#change-for", "15 minutes")
    await page.shows("#change-diff .forecast tbody mark", "on")
    await page.click("#change-cancel")
    await page.click("[aria-label='Keep off: shop.checkout']")
    await page.confirm()
    await page.lacks("#temporary")
    await page.lacks(".badge.override")
    assert (await value_of(node))["shop"] == {**SHOP["shop"], "checkout": False}
    assert browser.shown("rollout")
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_every_view_has_a_url(sandbox: Sandbox, browser: Browser) -> None:
    [node], page = await shop(sandbox), Switchboard(browser)
    for number in range(30):
        await patch(node, {"pay": {"retries": 10 + number}}, "author=tom")
    await patch(node, {"shop": {"checkout": False}}, "author=ann&message=INC-412&for=600")
    entries = "document.querySelectorAll('#audit-entries li').length === arguments[0]"
    browser.open(f"{node.url}/?key=shop.checkout")
    await page.lists(".shop.checkout")
    await page.until(entries, 2)
    await page.shows("#audit-entries li", "Turned off for 10 minutes")
    await page.shows("#audit-entries li", "INC-412")
    await page.click("#crumbs a")
    page.fill("#search", "billing RE")
    await page.lists(".pay.refunds", ".pay.retries")
    assert browser.driver.current_url.endswith("/?q=billing+RE")
    page.fill("#search", "")
    await page.click("[data-filter=overridden]")
    await page.lists(".shop.checkout")
    assert browser.driver.current_url.endswith("/?filter=overridden")
    await page.click("[data-view=history]")
    await page.until(entries, 25)
    await page.click("#audit-more")
    await page.lacks("#audit-more")
    assert re.findall(r"retries: \d+ → (\d+)", browser.text("audit-entries")) == [str(n) for n in range(39, 9, -1)]
    page.fill("#audit-author", "ann")
    await page.until(entries, 1)
    assert browser.driver.current_url.endswith("/?view=history&author=ann")
    browser.driver.back()
    await page.shows("[data-filter=overridden][aria-pressed=true]")
    browser.script("localStorage.setItem('onevalue.author', 'tom')")
    browser.driver.get(f"{node.url}/?filter=mine")
    await page.lists(".pay.retries")
    await page.click("[data-filter=today]")
    await page.shows(row(".shop.checkout"))
    browser.script("const now = Date.now; Date.now = () => now() + 2 * 86_400_000")
    await page.shows("#board-empty", "Nothing matches.")
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_while_a_node_is_down_the_history_of_a_key_leads_to_the_latest_changes(sandbox, browser):
    nodes, page = await shop(sandbox, 2), Switchboard(browser)
    await nodes[1].kill()
    browser.open(f"{nodes[0].url}/?key=.shop.checkout")
    await page.shows("#audit-note", "onevalue history .shop.checkout", 30)
    await page.click("#audit-latest")
    await page.shows("#history-heading:focus")
    await page.shows("#history li")


@pytest_twisted.ensureDeferred
async def test_the_page_recovers_from_failed_requests(sandbox: Sandbox, browser: Browser) -> None:
    [node], page = await shop(sandbox), Switchboard(browser)
    browser.open(f"{node.url}/?key=.shop")
    await page.shows("#audit-entries li")
    await page.shows(row(".shop.rps"))
    page.fill(row(".shop.rps", "input"), "900")
    browser.script("window.node = fetch; fetch = () => Promise.reject(new TypeError())")
    await patch(node, {"shop": {"new": 1}})
    await page.click(switch(".shop.checkout"))
    for problem in ("#change-problem", "#board-problem", "#audit-note"):
        await page.shows(problem, "not responding")
    assert not browser.usable("change-go")
    browser.script("fetch = node")
    await page.shows("#change-go:not([aria-disabled])")
    await page.shows(row(".shop.new"))
    await page.shows("#audit-entries", "shop.new")
    await node.kill()
    await page.shows("#change-go[aria-disabled]")
    await node.start()
    await page.confirm("true → false")
    assert page.get(row(".shop.rps", "input"), "value") == "900"
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_no_pasted_reason_blocks_a_switch(sandbox: Sandbox, browser: Browser) -> None:
    [node], page = await shop(sandbox, 1), Switchboard(browser)
    browser.open(node.url)
    for number, (message, recorded) in enumerate(RECORDED_MESSAGES.items()):
        await patch(node, {"shop": {f"switch{number}": True}})
        await page.click(switch(f".shop.switch{number}"))
        for field, text in {"change-reason": message, "change-author": "ann\tlee"}.items():
            browser.driver.execute_script("document.getElementById(arguments[0]).value = arguments[1]", field, text)
        await page.confirm("true → false")
        state = await node.value()
        assert state["author"] == "ann lee"
        assert state.get("message", "") == recorded


@pytest_twisted.ensureDeferred
async def test_a_strict_cluster_offers_no_duration(sandbox: Sandbox, browser: Browser) -> None:
    """It has no overrides."""
    [node, *_], page = await sandbox.cluster(3, options=["--voters", "n1,n2,n3"]), Switchboard(browser)
    await node.call("PUT", "/v1/value", json={"flags": {"sale": ON_OFF}})
    browser.open(node.url)
    await page.click(switch(".flags.sale"))
    assert not browser.shown("change-for")
    page.fill("#change-reason", "INC-1")
    await page.confirm()
    await page.shows(row(".flags.sale"), "INC-1")
    assert browser.console_errors() == []
