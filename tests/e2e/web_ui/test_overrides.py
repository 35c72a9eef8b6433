"""The page lists temporary overrides: when each expires, and the value that it reverts to."""

import re

import pytest
import pytest_twisted
from selenium.webdriver.common.keys import Keys

from tests.lab.sandbox import Sandbox
from tests.support.browser.actions import NEEDS_BROWSER, enter_value, violations, write
from tests.support.browser.chromium import JSON_VIEW, Browser

pytestmark = NEEDS_BROWSER


@pytest.mark.extended
@pytest_twisted.ensureDeferred
async def test_the_page_lists_overrides(sandbox: Sandbox, browser: Browser) -> None:
    node = await sandbox.node("n1").start()
    await node.call("PUT", "/v1/value", json={"debug": False, "log": {"level": 1}})
    browser.open(node.url + JSON_VIEW)
    await browser.wait_for_text("value", "level")
    assert not browser.shown("temporary")
    await node.call("PATCH", "/v1/value?for=3600&author=ann", json={"debug": True, "log": {"level": 2}})
    await browser.wait_for_text("temporary", "debug reverts to false ")
    listed = browser.text("temporary")
    assert re.search(r"(1 h 0 min|59 min) left", listed), listed
    assert "(set by ann)." in listed, listed
    assert re.search(r"log\.level reverts to 1 (today|\w+ \d+ \w+) at \d\d:\d\d", listed), listed
    assert violations(browser) == []
    await node.call("PATCH", "/v1/value", json={"debug": True, "log": {"level": 2}})  # makes both permanent
    await browser.wait_for_text("by", "n1")
    browser.press("u")
    await browser.wait_for_text("diff", "The override of debug will expire in 60 min, ")
    await write(browser)
    await browser.wait_for_text("by", "undo of")
    await browser.wait_for_text("temporary", "debug reverts to false ")
    enter_value(browser, '{"debug": false, "log": {"level": 2}}')
    await browser.wait_for_text("diff", "The override of debug will end.")
    assert "log.level" not in browser.text("diff")
    browser.press(Keys.ESCAPE)
    await node.call("PATCH", "/v1/value?for=2", json={"debug": None, "log": {"level": 3}})
    await browser.wait_for_text("value", '"level": 1')
    assert '"debug": false' in browser.text("value")
    assert not browser.shown("temporary")
    assert browser.console_errors() == []
