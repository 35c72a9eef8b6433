"""The live page names a change that was lost against another one of the same moment, and brings it back."""

import pytest
from selenium.webdriver.common.keys import Keys

from tests.e2e.test_page import pytestmark, violations, write
from tests.support.browser import Browser
from tests.support.harness import Sandbox
from tests.support.waiting import ensure_deferred

__all__ = ["pytestmark"]


@pytest.mark.without("key-file")  # the test speaks as another node does
@ensure_deferred
async def test_a_lost_change_can_be_brought_back(sandbox: Sandbox, browser: Browser) -> None:
    """Show what was lost, by whom, and what would change; then it is gone from the page."""
    node = await sandbox.node("n1").start()
    await node.call("PUT", "/v1/value?author=ann", json={"limit": 100})
    await node.call("PATCH", "/v1/value?author=ann&for=3600", json={"release": "v1.5"})
    written = (await node.value())["time"]
    mark = [written + 1, 1, "n2~x7k2", "bob", [["release"], ["limit"], []]]
    state = {
        "generation": 1,
        "value": {"limit": 100, "release": "v1.4"},
        "origin": "n2",
        "time": written + 1,
        "author": "bob",
        "past": {"cluster": written + 1, "seen": {"n2~x7k2": 1}, "parts": [mark]},
    }
    pushed = await node.call("POST", "/notify", json={"name": "n2", "learning": False, "state": state})
    assert pushed.status == 200, pushed.text
    browser.open(node.url)
    await browser.says("lost", 'Overwritten: release: "v1.5"')
    assert 'by ann. Concurrently, bob changed it to "v1.4".' in browser.text("lost")
    await browser.says("headline", "A concurrent write overwrote a change to .release.")
    assert violations(browser) == []
    browser.driver.find_element("css selector", "#lost button").send_keys(Keys.ENTER)
    await browser.says("diff", '"release": "v1.5"')
    lines = '  {\n    "limit": 100,\n-   "release": "v1.4"\n+   "release": "v1.5"\n  }'
    assert browser.text("diff") == f"{lines}\nThis change will expire in 60 min."
    await write(browser)
    await browser.says("by", "Changed")
    await browser.says("value", "v1.5")
    assert not browser.shown("lost")
    assert (await node.value())["message"] == "restore the change by ann (for 1 h)"
    assert browser.console_errors() == []
