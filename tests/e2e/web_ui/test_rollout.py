"""The live page during a rollout, and when a program has failed with the value."""

import re

import pytest_twisted
from selenium.webdriver.common.keys import Keys

from tests.lab.sandbox import Node, Sandbox
from tests.support.browser.actions import NEEDS_BROWSER, RECENTLY, hosts_are, may_write, replace, violations, write
from tests.support.browser.chromium import JSON_VIEW, Browser
from tests.support.browser.switchboard import Switchboard

pytestmark = NEEDS_BROWSER
OLD, NEXT = {"release": "v1.2", "percent": 10}, {"release": "v1.3", "percent": 10}


async def begin(sandbox: Sandbox, *hosts: str) -> Node:
    node = await sandbox.node("n1").start()
    await node.call("PUT", "/v1/value", json=OLD)
    stage = {"id": "r1", "on": hosts, "next": NEXT}
    response = await node.call("PUT", "/v1/rollout?author=ann&message=INC-412", json=stage)
    assert response.status == 200
    return node


@pytest_twisted.ensureDeferred
async def test_a_rollout_is_shown_and_rolled_back(sandbox: Sandbox, browser: Browser) -> None:
    node = await begin(sandbox, "n1")
    browser.open(node.url + JSON_VIEW)
    await browser.wait_for_text("rollout-where", "n1 has the new value, 1 of 1 node.")
    await browser.wait_for_text("history", "rollout: on 1 host")
    await hosts_are(browser, {"n1": "new value"})
    assert browser.text("rollout-changes") == 'release: "v1.2" → "v1.3"'
    assert re.fullmatch(f"Started {RECENTLY} by ann", browser.text("rollout-by"))
    assert '"v1.2"' in browser.text("value")
    assert "$rollout" not in browser.text("all")
    assert (violations(browser), browser.overflow()) == ([], 0)
    browser.tab_to("roll-back")
    browser.press(Keys.ENTER)
    await browser.wait_for_text("diff", '+   "release": "v1.2"')
    assert browser.text("writing-heading") == "Roll back the rollout?"
    await write(browser)
    await browser.wait_for_text("history", "rollout: rolled back")
    assert "Undo" not in browser.text("history").partition("rollout: on ")[0]
    assert (await node.value())["value"] == OLD
    assert not browser.shown("rollout")
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_a_write_that_would_end_a_rollout_warns_first(sandbox: Sandbox, browser: Browser) -> None:
    """The editor has only the old value, and its write applies to all hosts."""
    node = await begin(sandbox, "n1")
    browser.open(node.url + JSON_VIEW)
    await browser.wait_for_text("value", "v1.2")
    browser.press("e")
    replace(browser, '"v1.2"', '"v1.1"')
    assert browser.text("writing-ends").startswith("A rollout is in progress. This write ends it")
    assert browser.text("writing-go") == "Save"
    assert '+   "release": "v1.1"' in browser.text("diff")
    await write(browser)
    await browser.wait_for_text("value", "v1.1")
    assert (await node.value())["value"] == {**OLD, "release": "v1.1"}
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_a_rollout_may_advance_while_the_rollback_dialog_is_open(sandbox: Sandbox, browser: Browser) -> None:
    """The rollback covers the next stage too, and is disabled once the rollout has ended."""
    node = await begin(sandbox, "n1")
    await sandbox.node("n2", join=[node]).start()
    browser.open(node.url + JSON_VIEW)
    await browser.wait_for_text("value", "v1.2")
    browser.press("u")
    await browser.wait_for_text("diff", "v1.3")
    await node.call("PATCH", "/v1/rollout?author=ann", json={"id": "r1", "on": ["n1", "n2"]})
    await browser.wait_for_text("rollout-where", "2 of 2 nodes")
    await may_write(browser)
    assert browser.text("writing-go") == "Roll back"
    await node.call("PUT", "/v1/value?author=ann", json=NEXT)
    await browser.wait_for_text("writing-news", "The rollout was ended by ann in the meantime.")
    assert not browser.usable("writing-go")
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_a_large_value_is_shown_without_its_rollout(sandbox: Sandbox, browser: Browser) -> None:
    """The page fetches the value from a host that is in the stage."""
    node = await sandbox.node("n1").start()
    flags = {f"f{number:04}": {"on": False} for number in range(1500)}
    await node.call("PUT", "/v1/value", json={"flags": flags, "release": "v1.2"})
    await node.call("PUT", "/v1/rollout", json={"id": "r1", "on": ["n1"], "next": {"release": "v1.3"}})
    browser.open(node.url + JSON_VIEW)
    await browser.wait_for_text("value", '"release": "v1.2"')
    assert "$rollout" not in browser.text("value")
    browser.press("e")
    await Switchboard(browser).shows("#writing-text:not([readonly])")
    replace(browser, '"v1.2"', '"v1.4"')
    assert "rollout" not in browser.text("diff")
    assert '+   "release": "v1.4"' in browser.text("diff")
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_a_host_where_a_program_failed_is_marked_with_the_reason(sandbox: Sandbox, browser: Browser) -> None:
    nodes = await sandbox.cluster(2)
    [etag] = (await nodes[1].call("GET", "/v1/value.json")).headers.getRawHeaders("etag")
    await nodes[1].call("POST", "/v1/applied", json={"etag": etag, "ok": False, "reason": "no database"})
    browser.open(nodes[0].url)
    await hosts_are(browser, {"n1": "in sync", "n2": "program failed"})
    await browser.wait_for_text("hosts", "no database")
    await browser.wait_for_text("headline", "A program on n2 failed to apply the document: no database.")
    assert violations(browser) == []
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_other_writes_leave_a_rollout_with_an_id_running(sandbox: Sandbox, browser: Browser) -> None:
    node = await sandbox.node("n1").start()
    await node.call("PUT", "/v1/value", json=OLD)
    await node.call("PUT", "/v1/rollout?author=ann", json={"id": "r1", "on": ["n1"], "next": NEXT})
    browser.open(node.url + JSON_VIEW)
    await browser.wait_for_text("value", "v1.2")
    browser.press("e")
    replace(browser, '"percent": 10', '"percent": 25')
    assert "ends it only if" in browser.text("writing-ends")
    await write(browser)
    await browser.wait_for_text("value", "25")
    assert re.fullmatch(f"Started {RECENTLY} by ann", browser.text("rollout-by"))
    browser.press("u")
    await browser.wait_for_text("diff", '+   "percent": 10')
    await write(browser)
    await browser.wait_for_text("value", "10")
    browser.tab_to("roll-back")
    browser.press(Keys.ENTER)
    await browser.wait_for_text("diff", '+   "release": "v1.2"')
    await node.call("PATCH", "/v1/value", json={"percent": 50})
    await write(browser)
    await browser.wait_for_text("history", "rollout: rolled back")
    assert (await node.value())["value"] == {**OLD, "percent": 50}
    assert browser.console_errors() == []
