"""The page in Chromium, on real nodes: health, the JSON view, and the editor for the whole document."""

from pathlib import Path

import pytest
import pytest_twisted
from selenium.webdriver.common.keys import Keys

from tests.lab.processes import BaseProcess
from tests.lab.sandbox import Node, Sandbox
from tests.support.browser.actions import (
    CONNECTIONS_PER_HOST,
    NEEDS_BROWSER,
    enter_value,
    hosts_are,
    replace,
    violations,
    write,
)
from tests.support.browser.chromium import DISCONNECTED_WITHIN_S, JSON_VIEW, Browser
from tests.support.waiting import eventually

pytestmark = NEEDS_BROWSER
LOGIC = Path(__file__).with_name("page_logic.js").read_text(encoding="utf-8")
RECORD_ANNOUNCEMENTS = """
    window.announcements = [];
    for (const name of arguments) {
      const place = document.getElementById(name);
      new MutationObserver(() => announcements.push(place.textContent)).observe(place, { childList: true });
    }
"""
HOLD_REVIEW_TIMER = """
    const later = setTimeout;
    window.setTimeout = (f, ms) => {
      if (ms !== 800) return later(f, ms);
      window.releaseTimer = () => { window.setTimeout = later; f(); };
    };
"""
"""The page ignores Enter for 800 ms after it shows a diff. On a busy machine the test needs longer than that."""


@pytest_twisted.ensureDeferred
async def test_the_page_shows_the_value_and_the_hosts(sandbox: Sandbox, browser: Browser) -> None:
    nodes = await sandbox.cluster(3, options=["--cluster-name", "shop", "--tag", "rack=b"])
    browser.open(nodes[0].url + JSON_VIEW)
    await browser.wait_for_text("connection", "live")
    await browser.wait_for_text("value", "42")
    assert (browser.text("cluster"), browser.text("seen")) == ("shop", "seen from n1")
    await hosts_are(browser, dict.fromkeys(("n1", "n2", "n3"), "in sync"))
    assert "rack=b" in browser.text("hosts")
    value = {"release": "v2", "big": 2**60}
    await nodes[1].call("PUT", "/v1/value?author=ann&message=INC-7", json=value)
    await browser.wait_for_text("value", '"big": 1152921504606846976')
    await browser.wait_for_text("by", "by ann: “INC-7”")
    await browser.wait_for_text("headline", "3 of 3 nodes in sync.")
    await browser.wait_for_text("history", "ann · INC-7 · replicated in ")
    assert browser.driver.title == "shop"
    await nodes[2].kill()
    await hosts_are(browser, {"n3": "down since ", "n1": "in sync", "n2": "in sync"})
    await browser.wait_for_text("headline", "2 of 3 nodes in sync.")
    await browser.wait_for_text("more", "n3 ")
    await nodes[1].kill()
    await browser.wait_for_text("headline", "this node is partitioned, or all the others are down", 20)

    async def is_announced() -> bool:
        return "partitioned" in str(browser.script("return document.getElementById('announcer').textContent"))

    await eventually(is_announced, 10, "the change is announced")
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_a_failed_host_can_be_removed(sandbox: Sandbox, browser: Browser) -> None:
    """Ask for confirmation. Until then, the node expects the host even after a restart; afterwards only --join does."""
    nodes = await sandbox.cluster(3)
    await nodes[2].kill()
    browser.open(nodes[0].url)
    await hosts_are(browser, {"n3": "down", "n1": "in sync", "n2": "in sync"})
    await nodes[0].stop()
    await nodes[0].start()
    await browser.wait_for_text("headline", "2 of 3 nodes in sync.", 20)
    forget = "document.querySelector('#hosts button').click()"
    browser.script(forget)
    browser.press(Keys.ESCAPE)
    assert not browser.shown("forgetting")
    browser.script(forget)
    assert browser.text("forgetting-heading") == "Remove n3?"
    browser.tab_to("forgetting-go")
    browser.press(Keys.ENTER)
    await hosts_are(browser, {"n1": "in sync", "n2": "in sync"})
    await browser.wait_for_text("headline", "2 of 2 nodes in sync.")
    await nodes[0].stop()
    await nodes[0].start()
    await browser.wait_for_text(
        "remedies", f"check whether {nodes[2].host} is running and reachable, or remove it from --join"
    )
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_edit_and_undo_by_keyboard(sandbox: Sandbox, browser: Browser) -> None:
    nodes = await sandbox.cluster(2)
    browser.open(nodes[0].url)
    await browser.wait_for_text("value", "42")
    browser.press("e")
    assert browser.focused() == "writing-text"
    assert browser.script("return document.getElementById('writing-text').selectionEnd") == 0
    browser.press(Keys.CONTROL + "a", "[1,]")
    await browser.wait_for_text("writing-fault", "trailing comma before ]")
    await browser.wait_for_text("writing-place", "[1,]")
    browser.press(Keys.CONTROL + "a", "False")
    await browser.wait_for_text("writing-fault", "unexpected False: use false.")
    assert not browser.shown("as-text")
    browser.press(Keys.CONTROL + "a", "on")
    await browser.wait_for_text("writing-fault", "a string needs double quotes")
    browser.tab_to("as-text")
    browser.press(Keys.ENTER)
    browser.tab_to("writing-go")
    browser.script(HOLD_REVIEW_TIMER)
    browser.press(Keys.ENTER)
    assert browser.text("diff").split("\n") == ["- 42", '+ "on"']
    assert browser.focused() == "message"
    browser.press(Keys.ENTER)  # a double press must not skip the review
    assert await nodes[1].get() == "42"
    browser.script("releaseTimer()")
    browser.press("INC-9")
    browser.tab_to("author")
    browser.press("ann")
    await write(browser)
    await browser.wait_for_text("value", '"on"')
    await browser.wait_for_text("history", "ann · INC-9")
    assert not browser.shown("writing")

    async def everywhere() -> bool:
        return await nodes[1].get() == '"on"'

    await eventually(everywhere, 5, "the other node is in sync")
    browser.press("u")
    await browser.wait_for_text("diff", "+ 42")
    assert await nodes[0].get() == '"on"'
    await write(browser)
    await browser.wait_for_text("by", "by ann: “undo of INC-9”")
    assert await nodes[0].get() == "42"
    browser.press("e", Keys.ESCAPE)
    assert not browser.shown("writing")
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_the_editor_merges_concurrent_changes(sandbox: Sandbox, browser: Browser) -> None:
    """Keep changes to different keys. Show a new diff if the same key has changed."""
    node = await sandbox.node("n1").start()
    await node.call("PUT", "/v1/value", json={"a": 1, "b": 1, "c": 1})
    browser.open(node.url + JSON_VIEW)
    await browser.wait_for_text("value", '"a": 1')
    browser.press("e")
    replace(browser, '"a": 1', '"a": 2')
    await node.call("PUT", "/v1/value?author=tom", json={"a": 1, "b": 1, "c": 5})
    await browser.wait_for_text("writing-news", "changed by tom in the meantime. Both changes are kept")
    assert '"c": 5' in browser.text("diff")
    await node.call("PUT", "/v1/value?author=tom", json={"a": 3, "b": 1, "c": 5})
    await browser.wait_for_text("writing-news", "check what you would overwrite")
    assert '-   "a": 3,\n+   "a": 2,' in browser.text("diff")
    await write(browser)
    await browser.wait_for_text("value", '"a": 2')
    assert (await node.value())["value"] == {"a": 2, "b": 1, "c": 5}
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_a_write_that_reverts_a_missed_write_says_so(sandbox: Sandbox, browser: Browser) -> None:
    one, two = await sandbox.cluster(2)
    await one.call("PUT", "/v1/value?ack=all", json={"checkout": True})
    await two.stop()
    for is_on in (False, True):
        await one.call("PATCH", "/v1/value", json={"checkout": is_on})
    await one.stop()  # so that it cannot replay its recent events
    await one.start()
    await two.start()
    browser.open(two.url)
    await browser.wait_for_text("history", "missed earlier writes")


@pytest_twisted.ensureDeferred
async def test_an_impossible_undo_offers_earlier_states(sandbox: Sandbox, browser: Browser) -> None:
    """A later write changed the same key. The page says so, and reverts only on request."""
    node = await sandbox.node("n1").start()
    for value in (7, 8, 9):
        await node.set(value)
    browser.open(node.url)
    await browser.wait_for_text("history", "8 → 9")
    browser.script("document.querySelectorAll('#history button')[1].click()")
    await browser.wait_for_text("writing-news", "was changed again")
    browser.script("[...document.querySelectorAll('#candidates li')].at(-1).querySelector('button').click()")
    await browser.wait_for_text("diff", "- 9")
    await write(browser)
    await browser.wait_for_text("by", "back to")
    for value in (1, 2, 3):  # with keys, an earlier state would revert those of others too
        await node.call("PUT", "/v1/value", json={"a": value})
    await browser.wait_for_text("history", "2 → 3")
    browser.script("document.querySelectorAll('#history button')[1].click()")
    await browser.wait_for_text("writing-news", "Set the key in its row")
    assert browser.text("candidates") == ""
    assert browser.console_errors() == []


async def write_to_paused_node(sandbox: Sandbox, browser: Browser) -> tuple[Node, BaseProcess]:
    """Return a paused node whose page has just sent a write of 7."""
    node = await sandbox.node("n1").start()
    browser.open(node.url)
    await browser.wait_for_text("value", "42")
    enter_value(browser, "7")
    assert node.process is not None
    node.process.signal("STOP")
    await write(browser)
    return node, node.process


@pytest_twisted.ensureDeferred
async def test_a_late_response_does_not_affect_a_reopened_dialog(sandbox: Sandbox, browser: Browser) -> None:
    """The dialog keeps its text, and reports that the value has changed."""
    _, process = await write_to_paused_node(sandbox, browser)
    browser.script("document.getElementById('writing-cancel').click()")
    assert not browser.shown("writing")
    browser.tab_to("edit")
    browser.press(Keys.ENTER, Keys.CONTROL + "a", "8")
    process.signal("CONT")
    await browser.wait_for_text("value", "7")
    await browser.wait_for_text("writing-news", "in the meantime")
    assert browser.shown("writing")
    assert browser.script("return document.getElementById('writing-text').value") == "8"
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_a_busy_button_keeps_the_focus(sandbox: Sandbox, browser: Browser) -> None:
    """Keyboard users keep their place while the node is stalled or stopped."""
    node, process = await write_to_paused_node(sandbox, browser)
    assert (browser.text("writing-go"), browser.usable("writing-go")) == ("Saving", False)
    browser.press(Keys.ENTER)  # is no second write
    assert browser.focused() == "writing-go"
    process.signal("CONT")
    await browser.wait_for_text("value", "7")
    assert (browser.focused(), await node.get()) == ("edit", "7")
    await node.stop()
    await browser.wait_for_text("connection", "disconnected")
    assert (browser.focused(), browser.usable("edit")) == ("edit", False)
    browser.press(Keys.ENTER)
    assert not browser.shown("writing")
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_a_large_value_folds_and_can_be_searched(sandbox: Sandbox, browser: Browser) -> None:
    node = await sandbox.node("n1").start()
    value = {"flags": {f"f{number:04}": {"on": False} for number in range(1500)}, "name": "x"}
    await node.call("PUT", "/v1/value", json=value)
    browser.open(node.url + JSON_VIEW)
    await browser.wait_for_text("value", '"flags": { … }, 1500')
    browser.press("/")
    browser.press("f0777")
    await browser.wait_for_text("value", '"f0777": {')
    assert "f0778" not in browser.text("value")
    browser.script("window.node = fetch; fetch = async () => new Response('<html>', { status: 502 })")
    browser.tab_to("edit")
    browser.press(Keys.ENTER)
    await browser.wait_for_text("writing-problem", "The response is not from a node: HTTP status 502, bad gateway.")
    assert browser.script("return document.getElementById('writing-problem').role") == "alert"
    browser.script("fetch = window.node")
    browser.press(Keys.ESCAPE, Keys.ENTER)

    async def is_there() -> bool:
        return bool(browser.script("return document.getElementById('writing-text').value.includes('f0777')"))

    await eventually(is_there, 10, "the text can be edited")
    replace(browser, '"x"', '"y"')
    assert '-   "name": "x"\n+   "name": "y"' in browser.text("diff")
    await write(browser)
    await browser.wait_for_text("history", 'name: "x" → "y"')
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_an_unreachable_node_is_reported(sandbox: Sandbox, browser: Browser) -> None:
    node = await sandbox.node("n1").start()
    browser.open(node.url)
    await browser.wait_for_text("connection", "live")
    await node.stop()
    await browser.wait_for_text("connection", "disconnected")
    await browser.wait_for_text("more", "The data below is")
    assert not browser.usable("edit")
    assert "Disconnected" in browser.driver.title
    assert violations(browser) == []
    await node.start()
    await browser.wait_for_text("connection", "live", 15)
    assert "The data below is" not in browser.text("more")
    assert node.process is not None
    node.process.signal("STOP")
    await browser.wait_for_text("connection", "disconnected", DISCONNECTED_WITHIN_S)
    node.process.signal("CONT")
    await browser.wait_for_text("connection", "live", 15)
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_a_joining_node_does_not_claim_to_be_in_sync(sandbox: Sandbox, browser: Browser) -> None:
    """It does not know the value of the other hosts yet."""
    unreachable = sandbox.node("n2")
    node = await sandbox.node("n1", options=["--join", unreachable.host, "--join-timeout", "600"]).start(ready=False)
    browser.open(node.url)
    await browser.wait_for_text("headline", "This node is fetching the document")
    await unreachable.start(ready=False)
    await browser.wait_for_text("headline", "2 of 2 nodes in sync.", 30)
    assert browser.console_errors() == []


@pytest.mark.without("value-dir")  # with a scalar value, the page would report a stale directory
@pytest_twisted.ensureDeferred
async def test_hidden_tabs_release_their_connections(sandbox: Sandbox, browser: Browser) -> None:
    """A browser has six connections per host. A tab reconnects when it is shown, without announcing a disconnect."""
    node = await sandbox.node("n1").start()
    try:
        tabs = []
        for _ in range(CONNECTIONS_PER_HOST + 1):
            tabs.append(browser.open_tab(node.url))
            await browser.wait_for_text("connection", "live")
            browser.script(RECORD_ANNOUNCEMENTS, "connection", "announcer")
        browser.show_tab(tabs[0])
        await browser.wait_for_text("connection", "live")
        await node.set(7)
        await browser.wait_for_text("announcer", "now 7")  # it would come after the news of a loss
        assert browser.script("return announcements") == ["connecting", "live", "The document is now 7, written at n1."]
    finally:
        browser.close_tabs()


@pytest.mark.parametrize("layouts", [[(320, True)], [(1280, False), (768, True), (320, False)]])
@pytest_twisted.ensureDeferred
async def test_the_json_view_is_accessible(sandbox: Sandbox, browser: Browser, layouts: list[tuple[int, bool]]) -> None:
    node = await sandbox.node("n1").start()
    hostile = "<img src=x onerror=alert(1)>" + "x" * 300
    await node.call("PUT", "/v1/value", json={hostile: [hostile, {"a": list(range(50))}]})
    for width, dark in layouts:
        browser.open(node.url + JSON_VIEW, width, dark=dark)
        await browser.wait_for_text("value", "<img src=x")
        assert browser.overflow() == 0, width
        assert violations(browser) == [], (width, dark)
        browser.script("document.getElementById('events-card').open = true")
        browser.tab_to("edit")
        browser.press(Keys.ENTER)
        assert violations(browser) == [], (width, dark)
        assert browser.overflow() == 0, width
        browser.press(Keys.ESCAPE, "u")
        await browser.wait_for_text("diff", "+ 42")
        assert violations(browser) == [], (width, dark)
        browser.press(Keys.ESCAPE)
        assert browser.console_errors() == []
    await node.call("PUT", "/v1/value", json="long " * 3000)
    await browser.wait_for_text("value", "long long")
    assert violations(browser) == []


@pytest_twisted.ensureDeferred
async def test_the_javascript_unit_tests_pass(sandbox: Sandbox, browser: Browser) -> None:
    node = await sandbox.node("n1").start()
    browser.open(node.url)
    assert browser.driver.execute_async_script(LOGIC) == []


@pytest_twisted.ensureDeferred
async def test_a_value_that_the_schema_refuses_can_be_forced(sandbox: Sandbox, browser: Browser) -> None:
    schema = sandbox.directory / "schema.json"
    schema.write_text('{"maximum": 100}')
    node = await sandbox.node("n1", options=["--schema", str(schema)]).start()
    browser.open(node.url)
    await browser.wait_for_text("value", "42")
    enter_value(browser, "250")
    await write(browser)
    await browser.wait_for_text("writing-problem", "Not saved: the value must be at most 100, not 250 (schema).")
    assert browser.text("writing-go") == "Save anyway"
    await write(browser)
    await browser.wait_for_text("value", "250")
    await browser.wait_for_text("history", "(schema ignored)")
    await node.call("PUT", "/v1/value", json=20)
    await browser.wait_for_text("value", "20")
    browser.press("u")
    await browser.wait_for_text("diff", "+ 250")
    await write(browser)  # an undo bypasses the schema
    await browser.wait_for_text("value", "250")
    assert browser.console_errors() == []
