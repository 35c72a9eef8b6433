"""The live page and the command name a switch that was turned off days ago."""

import sys
import time
from functools import partial

import pytest
import pytest_twisted
from twisted.internet.threads import deferToThread

from tests.lab.namespaces import LOCAL
from tests.lab.sandbox import Node, Sandbox
from tests.support.browser.actions import NEEDS_BROWSER, violations
from tests.support.browser.chromium import Browser
from tests.support.store.writes import EMPTY, push, write
from tests.support.waiting import eventually

pytestmark = NEEDS_BROWSER

DAY_S = 86400


async def is_durable(node: Node, generation: object) -> bool:
    history = (await node.call("GET", "/v1/history")).json()["history"]
    return any(each["generation"] == generation for each in history)


@pytest.mark.without("key-file")  # the test speaks as another node does
@pytest_twisted.ensureDeferred
async def test_a_stale_switch_is_listed(sandbox: Sandbox, browser: Browser) -> None:
    node = await sandbox.node("n1").start()
    begun = time.time() - 5.5 * DAY_S
    first = write(EMPTY, {"checkout": True, "rate": 1}, "n2", begun, author="bob")
    second = write(first, {"checkout": False}, "n2", begun + DAY_S, author="ann").changed(message="INC-412")
    for state in (first, second):
        await push(node, state)
        # Of states that come while it writes, the journal would keep only the newest.
        await eventually(partial(is_durable, node, state.generation), 10, "the state is in the history")
    output = await deferToThread(LOCAL.run, sys.executable, "-m", "onevalue", "status", "--url", node.url)
    assert "(4 days ago) by ann on n2: INC-412. To turn it on: onevalue set .checkout=true\n" in output, output
    browser.open(node.url)
    await browser.wait_for_text("stale", "checkout was turned off 4 days ago by ann: INC-412.")
    await browser.wait_for_text("switches", "still off")
    assert violations(browser) == []
    await node.call("PATCH", "/v1/value", json={"checkout": True})
    await browser.wait_for_text("switches-count", "1 on, 0 off")
    assert not browser.shown("stale")
    assert browser.console_errors() == []
