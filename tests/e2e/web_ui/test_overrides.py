"""The page lists temporary overrides: when each expires, and the value that it reverts to."""

import json
import re

import pytest
import pytest_twisted
from selenium.webdriver.common.keys import Keys

from tests.lab.sandbox import Sandbox
from tests.support.browser.actions import NEEDS_BROWSER, enter_value, violations, write
from tests.support.browser.chromium import JSON_VIEW, Browser
from tests.support.browser.switchboard import Switchboard

pytestmark = NEEDS_BROWSER


@pytest_twisted.ensureDeferred
async def test_the_page_lists_overrides(sandbox: Sandbox, browser: Browser) -> None:
    node = await sandbox.node("n1").start()
    await node.call("PUT", "/v1/value", json={"debug": False, "log": {"level": 1}})
    browser.open(node.url + JSON_VIEW)
    await browser.wait_for_text("value", "level")
    assert not browser.shown("temporary")
    await node.call("PATCH", "/v1/value?for=3600&author=ann", json={"debug": True, "log": {"level": 2}})
    await browser.wait_for_text("temporary", "debug is on until ")
    listed = browser.text("temporary")
    assert re.search(r"(1 h 0 min|59 min) left", listed), listed
    assert "(set by ann), then off." in listed, listed
    assert re.search(r"log\.level is 2 until (today|\w+ \d+ \w+) at \d\d:\d\d", listed), listed
    assert violations(browser) == []
    await node.call("PATCH", "/v1/value", json={"debug": True, "log": {"level": 2}})  # makes both permanent
    await browser.wait_for_text("by", "n1")
    browser.press("u")
    await browser.wait_for_text("writing-effects", "until ")
    await write(browser)
    await browser.wait_for_text("by", "undo of")
    await browser.wait_for_text("temporary", "debug is on until ")
    enter_value(browser, '{"debug": false, "log": {"level": 2}}')
    await browser.wait_for_text("writing-warnings", "This replaces a temporary change by")
    assert "log.level" not in browser.text("writing-effects")
    browser.press(Keys.ESCAPE)
    await node.call("PATCH", "/v1/value", json={"debug": False, "log": {"level": 1}})
    await node.call("PATCH", "/v1/value?for=2", json={"debug": True, "log": {"level": None}})
    await browser.wait_for_text("temporary", "log.level")
    await browser.wait_for_text("value", '"level": 1')
    assert '"debug": false' in browser.text("value")
    assert not browser.shown("temporary")
    assert browser.console_errors() == []


@pytest.mark.slow
@pytest_twisted.ensureDeferred
async def test_end_uncovers_a_colleagues_kill(sandbox: Sandbox, browser: Browser) -> None:
    node = await sandbox.node("n1").start()
    nav = {"enabled": True, "enabled_for": {"percent": 10}}
    rules = {"fractional": [["on", 25], ["off", 75]]}
    geo = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "off", "targeting": rules}
    flags = {"checkout": True, "nav": nav, "geo": geo}
    await node.call("PUT", "/v1/value", json=flags)
    browser.open(node.url)
    board = Switchboard(browser)

    async def switch(name: str, word: str, author: str, for_s: int) -> None:
        preview = await node.call("POST", "/v1/page/preview", json={"path": f".{name}", "action": word})
        await node.call("PATCH", f"/v1/value?author={author}&for={for_s}", json=json.loads(preview.json()["patch"]))

    async def end(label: str, outcome: str) -> None:
        await board.click(f"#temporary button[aria-label^='{label}']")
        await board.shows("#change-diff", outcome)
        await board.confirm()

    for name in flags:
        await switch(name, "off", "bob", 4 * 3600)
        await switch(name, "on", "ann", 600)
        await browser.wait_for_text("temporary", "(set by ann), then off until ")
        assert violations(browser) == []
        await end("Turn off again now:", "off (set by bob)\nthen")
        await browser.wait_for_text("temporary", f"{name} is off until")
        assert "(set by bob)" in browser.text("temporary")
        await end("Turn on now:", "")
        await node.holds(json.dumps(flags, sort_keys=True, separators=(",", ":")))
    assert browser.console_errors() == []


@pytest.mark.slow
@pytest_twisted.ensureDeferred
async def test_keeping_a_user_out_leaves_a_temporary_on_its_deadline(sandbox: Sandbox, browser: Browser) -> None:
    node = await sandbox.node("n1").start()
    await node.call("PUT", "/v1/value", json={"sale": False})
    await node.call("PATCH", "/v1/value?author=ann&for=3600", json={"sale": True})
    browser.open(f"{node.url}/?key=.sale")
    board = Switchboard(browser)
    await board.click("#flag-more")
    board.unfold("#kept-out")
    board.fill("#kept-out-name", "acme" + Keys.ENTER)
    await board.shows("#change-diff .forecast", "never the user acme")
    await board.confirm()
    await node.holds('{"sale":{"disabled_for":{"users":{"acme":true}},"enabled":true,"enabled_for":{"percent":100}}}')
    [override] = (await node.call("GET", "/v1/status")).json()["temporary"]
    assert override["path"] == ".sale.enabled"
    assert override["back"] is False
    assert 3500 < override["for_s"] <= 3600
