"""The page lists a change that a concurrent write overwrote, and restores it."""

import json
import re
import time

import pytest
import pytest_twisted
from selenium.webdriver.common.keys import Keys

from onevalue.common.types import Generation
from onevalue.store.crdt.local_writes import Intent, apply_write
from onevalue.store.crdt.merging import merge
from onevalue.store.state import State, with_context
from tests.lab.sandbox import Sandbox
from tests.support.browser.actions import NEEDS_BROWSER, violations, write
from tests.support.browser.chromium import JSON_VIEW, Browser
from tests.support.browser.switchboard import Switchboard, row
from tests.support.store import writes

pytestmark = NEEDS_BROWSER


@pytest.mark.without("key-file")  # the test speaks as another node does
@pytest_twisted.ensureDeferred
async def test_an_overwritten_change_can_be_restored(sandbox: Sandbox, browser: Browser) -> None:
    node = await sandbox.node("n1").start()
    await node.call("PUT", "/v1/value?author=ann", json={"retries": 3})
    await node.call("PATCH", "/v1/value?author=ann&for=3600", json={"release": "v1.5"})
    written = (await node.value())["time"]
    await writes.push(
        node, writes.write(writes.EMPTY, {"release": "v1.4", "retries": 3}, "n2", written + 1, author="bob")
    )
    browser.open(node.url + JSON_VIEW)
    await browser.wait_for_text("conflicts", 'release was set to "v1.5" by ann')
    assert 'Concurrently, bob changed it to "v1.4".' in browser.text("conflicts")
    await browser.wait_for_text("headline", "A concurrent write overwrote a change to .release.")
    browser.driver.find_element("link text", "Flags").click()
    await browser.wait_for_text("settings", "conflict")
    assert violations(browser) == []
    browser.driver.back()
    browser.driver.find_element("css selector", "#conflicts button:last-child").send_keys(Keys.ENTER)
    await browser.wait_for_text("dismissing-heading", "Dismiss the conflict of release?")
    browser.press(Keys.ENTER)  # Cancel has the focus
    browser.driver.find_element("css selector", "#conflicts button").send_keys(Keys.ENTER)
    await browser.wait_for_text("diff", '"release": "v1.5"')
    lines = '  {\n-   "release": "v1.4",\n+   "release": "v1.5",\n    "retries": 3\n  }'
    assert browser.text("diff") == lines
    await browser.wait_for_text("writing-effects", "After")
    assert re.search(r'until .+ at \d\d:\d\d "v1.4" "v1.5"\nthen "v1.4" "v1.4"', browser.text("writing-effects"))
    await write(browser)
    await browser.wait_for_text("by", "Changed")
    await browser.wait_for_text("value", "v1.5")
    assert not browser.shown("conflicts")
    assert (await node.value())["message"] == "restore the change by ann (for 1 h)"
    assert browser.console_errors() == []


@pytest.mark.without("key-file")  # the test speaks as another node does
@pytest_twisted.ensureDeferred
async def test_a_hidden_long_change_is_shown_as_a_diff_and_restored(sandbox: Sandbox, browser: Browser) -> None:
    node, now = await sandbox.node("n1").start(), time.time()
    hosts = [f"db-{number}" for number in range(100)]
    base = apply_write(with_context(State(Generation(0), 0)), State(Generation(1), {"hosts": []}, "n2", now - 9), "n2")
    ann = apply_write(base, State(Generation(2), {"hosts": [*hosts, "<b>new"]}, "n2", now - 5, "ann"), "n2")
    bob = apply_write(base, State(Generation(2), {"hosts": hosts}, "n3", now, "bob"), "n3", Intent(for_s=3600.0))
    state = merge(ann, bob)
    fields = state.to_json() | {"context": json.loads(state.context_text)}
    pushed = await node.call("POST", "/notify", json={"name": "n2", "learning": False, "state": fields})
    assert pushed.status == 200, pushed.text
    browser.open(node.url + JSON_VIEW)
    await browser.wait_for_text("conflicts", '.hosts.100: "<b>new" -> nothing')
    assert "bob set another value in an override, until" in browser.text("conflicts")
    assert violations(browser) == []
    browser.driver.find_element("css selector", "#conflicts button").send_keys(Keys.ENTER)
    await browser.wait_for_text("diff", "<b>new")
    await write(browser)
    await browser.wait_for_text("value", "101")
    assert not browser.shown("conflicts")
    assert (await node.call("GET", "/v1/status")).json()["temporary"] == []


@pytest.mark.without("key-file")  # the test speaks as another node does
@pytest_twisted.ensureDeferred
async def test_restoring_a_switch_shows_its_effect_instead_of_json(sandbox: Sandbox, browser: Browser) -> None:
    node, now = await sandbox.node("n1").start(), time.time()

    def sale(generation: int, enabled: bool, host: str, at: float) -> State:
        return State(Generation(generation), {"sale": {"enabled": enabled, "enabled_for": {"percent": 10}}}, host, at)

    base = apply_write(with_context(State(Generation(0), 0)), sale(1, False, "n2", now - 9), "n2")
    on = apply_write(base, sale(2, True, "n2", now - 5), "n2")
    briefly_on = apply_write(base, sale(2, True, "n3", now - 3), "n3")
    state = merge(on, apply_write(briefly_on, sale(3, False, "n3", now), "n3"))
    fields = state.to_json() | {"context": json.loads(state.context_text)}
    await node.call("POST", "/notify", json={"name": "n2", "learning": False, "state": fields})
    browser.open(node.url)
    page = Switchboard(browser)
    await page.click("#conflicts button")
    await page.shows("#writing-effects", "on for 10% of users")
    assert "enabled" not in browser.text("writing")


@pytest.mark.without("key-file")  # the test speaks as another node does
@pytest_twisted.ensureDeferred
async def test_a_restored_kill_keeps_its_reason(sandbox: Sandbox, browser: Browser) -> None:
    one = await sandbox.node("n1").start()
    two = await sandbox.node("n2").start()
    await one.call("PUT", "/v1/value?author=bob&message=INC-412", json={"sale": False})
    await two.call("PUT", "/v1/value?author=ann&message=launch", json={"sale": "soon"})
    await two.stop()
    two = await sandbox.node("n2", join=[one]).start()
    browser.open(one.url)
    page = Switchboard(browser)
    await page.shows("#conflicts", "by bob", within_s=20)
    await page.click("#conflicts button")
    await page.shows("#writing-effects", "Restores bob: INC-412")
    await page.shows("#writing-effects", "Overwrites ann: launch")
    await page.click("#writing-go")
    await page.shows(row(".sale"), "INC-412")
    await two.holds('{"sale":false}')
