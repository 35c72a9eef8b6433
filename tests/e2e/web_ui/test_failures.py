"""The page under failures: concurrent writes, failed requests and an unresponsive node."""

import shutil

import pytest
import pytest_twisted
from selenium.webdriver.common.keys import Keys

from tests.lab.sandbox import Sandbox, free_address
from tests.support.browser.actions import NEEDS_BROWSER, replace, write
from tests.support.browser.chromium import JSON_VIEW, Browser
from tests.support.waiting import eventually

pytestmark = NEEDS_BROWSER
LARGE = {f"k{number:03}": "x" * 40 for number in range(500)}
"""The page fetches such a value by itself."""
VALUE_FAILS = """
    window.node = fetch;
    fetch = (path, options) => path === "v1/value" ? Promise.reject(new TypeError("x")) : node(path, options);
"""
VALUE_WAITS = """
    window.node = fetch;
    const released = new Promise((release) => { window.release = release; });
    fetch = async (path, options) => { if (path === "v1/value") await released; return node(path, options); };
    navigator.clipboard.writeText = async (text) => { window.copied = text; };
"""
TURN = """
    Object.defineProperty(document, "hidden", { value: arguments[0], configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
"""
"""Hides or shows the tab. The driver cannot read a tab without showing it."""
NAMES = "return [...document.querySelectorAll('#hosts li b, #hosts li a')].map((host) => host.textContent)"
TOM_WINS = """
    const node = fetch;
    fetch = async (path, options) => {
      const answer = await node(path, options);
      if (options.method !== "PUT") return answer;
      fetch = node;
      const headers = { "Content-Type": "application/json" };
      const other = await node("/v1/value?author=tom", { method: "PUT", headers, body: '{"a": 1, "b": 5}' });
      return Response.json({ ...(await answer.json()), superseded_by: await other.json() });
    };
"""
"""Another node's write arrives before the response to the page's write."""


@pytest_twisted.ensureDeferred
async def test_an_untouched_key_is_preserved(sandbox: Sandbox, browser: Browser) -> None:
    node = await sandbox.node("n1").start()
    await node.call("PUT", "/v1/value", json={"checkout": True, "limit": 100, "payments": True})
    browser.open(node.url + JSON_VIEW)
    await browser.wait_for_text("value", "limit")
    browser.press("e")
    replace(browser, '"limit"', '"debug": false,\n  "limit"')
    await node.call("PUT", "/v1/value?author=tom", json={"checkout": False, "limit": 100, "payments": True})
    await browser.wait_for_text("writing-news", "changed by tom in the meantime. Both changes are kept.")
    await write(browser)
    await browser.wait_for_text("value", "debug")
    assert (await node.value())["value"] == {"checkout": False, "debug": False, "limit": 100, "payments": True}
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_a_change_that_arrives_while_typing_is_merged(sandbox: Sandbox, browser: Browser) -> None:
    """The text is not valid JSON at that moment. The page merges as soon as it is."""
    node = await sandbox.node("n1").start()
    await node.call("PUT", "/v1/value", json={"checkout": True, "limit": 100})
    browser.open(node.url + JSON_VIEW)
    await browser.wait_for_text("value", "limit")
    browser.press("e", Keys.CONTROL + "a", '{"checkout": true, "limit": ')
    await node.call("PUT", "/v1/value?author=tom", json={"checkout": False, "limit": 100})
    await browser.wait_for_text("writing-news", "changed by tom in the meantime.")
    browser.press("200}")
    browser.tab_to("writing-go")
    browser.press(Keys.ENTER)
    assert "Both changes are kept." in browser.text("writing-news")
    assert browser.text("diff") == '  {\n    "checkout": false,\n-   "limit": 100\n+   "limit": 200\n  }'
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_an_overwritten_write_names_the_winner(sandbox: Sandbox, browser: Browser) -> None:
    """The dialog stays open, and shows what a second write would change."""
    node = await sandbox.node("n1").start()
    await node.call("PUT", "/v1/value", json={"a": 1, "b": 1})
    browser.open(node.url + JSON_VIEW)
    await browser.wait_for_text("value", '"a": 1')
    browser.press("e")
    replace(browser, '"a": 1', '"a": 2')
    browser.script(TOM_WINS)
    await write(browser)
    await browser.wait_for_text("writing-problem", "overwritten by a concurrent write by tom")
    await browser.wait_for_text("writing-news", "changed by tom in the meantime. Both changes are kept.")
    assert browser.text("diff") == '  {\n-   "a": 1,\n+   "a": 2,\n    "b": 5\n  }'
    await write(browser)
    await browser.wait_for_text("value", '"a": 2')
    assert (await node.value())["value"] == {"a": 2, "b": 5}
    assert not browser.shown("writing")
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_the_editor_retries_a_failed_fetch(sandbox: Sandbox, browser: Browser) -> None:
    node = await sandbox.node("n1").start()
    await node.call("PUT", "/v1/value", json={**LARGE, "a": 1, "b": 1})
    browser.open(node.url + JSON_VIEW)
    await browser.wait_for_text("value", "k000")
    browser.press("e")

    async def is_there() -> bool:
        return "k000" in str(browser.script("return document.getElementById('writing-text').value"))

    await eventually(is_there, 10, "the text can be edited")
    replace(browser, '"a": 1', '"a": 2')
    browser.script(VALUE_FAILS)
    await node.call("PUT", "/v1/value?author=tom", json={**LARGE, "a": 1, "b": 5})
    await browser.wait_for_text("writing-problem", "The node is not responding.")
    browser.script("fetch = node")
    await browser.wait_for_text("writing-news", "changed by tom in the meantime. Both changes are kept.")
    assert not browser.shown("writing-problem")
    await write(browser)
    await browser.wait_for_text("history", "a: 1 → 2")
    assert (await node.value())["value"] == {**LARGE, "a": 2, "b": 5}
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_forcing_applies_only_to_the_refused_text(sandbox: Sandbox, browser: Browser) -> None:
    """A merge produces a new text, which the schema must validate again."""
    schema = sandbox.directory / "schema.json"
    schema.write_text('{"properties": {"a": {"maximum": 100}}}')
    node = await sandbox.node("n1", options=["--schema", str(schema)]).start()
    await node.call("PUT", "/v1/value", json={"a": 1, "b": 1})
    browser.open(node.url + JSON_VIEW)
    await browser.wait_for_text("value", '"a": 1')
    browser.press("e")
    replace(browser, '"a": 1', '"a": 250')
    await write(browser)
    await browser.wait_for_text("writing-go", "Save anyway")
    await node.call("PUT", "/v1/value?author=tom", json={"a": 1, "b": 5})
    await browser.wait_for_text("writing-news", "Both changes are kept.")
    assert browser.text("writing-go") == "Save"
    await write(browser)
    await browser.wait_for_text("writing-go", "Save anyway")
    assert (await node.value())["value"] == {"a": 1, "b": 5}
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_a_failed_fetch_of_a_large_value_is_retried(sandbox: Sandbox, browser: Browser) -> None:
    node = await sandbox.node("n1").start()
    browser.open(node.url + JSON_VIEW)
    await browser.wait_for_text("value", "42")
    browser.script(VALUE_FAILS)
    await node.call("PUT", "/v1/value", json=LARGE)
    await browser.wait_for_text("value", "Cannot load the document: the node is not responding. Retrying.")
    browser.script("fetch = node")
    await browser.wait_for_text("value", "k000")
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_a_value_that_is_being_fetched_cannot_be_copied_yet(sandbox: Sandbox, browser: Browser) -> None:
    """Neither the copy button nor a search brings back the previous value."""
    node = await sandbox.node("n1").start()
    await node.call("PUT", "/v1/value", json={**LARGE, "release": "old"})
    browser.open(node.url + JSON_VIEW)
    await browser.wait_for_text("value", "k000")
    browser.script(VALUE_WAITS)
    await node.call("PUT", "/v1/value", json={**LARGE, "release": "new"})
    await browser.wait_for_text("value", "Fetching")
    assert not browser.usable("copy")
    browser.script("document.getElementById('copy').click()")
    browser.press("/", "release")
    assert browser.text("value").startswith("Fetching")
    browser.script("release()")
    await browser.wait_for_text("value", '"release": "new"')
    assert browser.script("return window.copied") is None
    browser.script("document.getElementById('copy').click()")
    assert '"release": "new"' in browser.script("return window.copied")
    assert browser.console_errors() == []


@pytest.mark.without("cluster-name")  # the title of the tab begins with the name of the node then
@pytest_twisted.ensureDeferred
async def test_a_tab_that_was_hidden_says_how_old_its_value_is(sandbox: Sandbox, browser: Browser) -> None:
    node = await sandbox.node("n1").start()
    try:
        browser.open_tab(node.url)
        await browser.wait_for_text("value", "42")
        browser.script(TURN, True)
        await browser.wait_for_text("connection", "connecting")
        assert browser.driver.title == "n1"
        assert node.process is not None
        node.process.signal("STOP")
        browser.script("const now = Date.now; Date.now = () => now() + 3_600_000")
        browser.script(TURN, False)
        await browser.wait_for_text("headline", "Waiting for n1.")
        await browser.wait_for_text("more", "The data below is 60 min old.")
        await node.kill()
        await browser.wait_for_text("headline", "Disconnected from n1.")
        await browser.wait_for_text("more", "The data below is 60 min old.")
    finally:
        browser.close_tabs()
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_saving_an_invalid_flag_shows_a_warning(sandbox: Sandbox, browser: Browser) -> None:
    node = await sandbox.node("n1", options=["--ofrep"]).start()
    flag = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}
    await node.call("PUT", "/v1/value", json={"flags": {"sale": {**flag, "state": "DRAFT"}}})  # a valid one is guarded
    browser.open(node.url + JSON_VIEW)
    await browser.wait_for_text("value", "DRAFT")
    browser.press("e")
    replace(browser, "DRAFT", "enabled")
    await write(browser)
    await browser.wait_for_text("writing-problem", "Saved, but programs cannot use flag sale: state must be ENABLED")
    await browser.wait_for_text("value", "enabled")
    assert (browser.text("writing-go"), browser.text("writing-news")) == ("Review changes", "")
    replace(browser, "enabled", "ENABLED")
    await write(browser)
    await browser.wait_for_text("value", "ENABLED")
    assert (await node.value())["value"] == {"flags": {"sale": flag}}
    assert not browser.shown("writing")
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_a_host_that_returns_with_another_key_is_listed_first(sandbox: Sandbox, browser: Browser) -> None:
    two = await sandbox.node("n2").start()
    one = await sandbox.node("n1", join=[two]).start()
    await one.sees({"n1": "alive", "n2": "alive"})
    await two.sees({"n1": "alive", "n2": "alive"})
    await two.stop()
    two.options = ["--label", "another", "--join-timeout", "1"]
    await two.start()
    browser.open(one.url)
    await browser.wait_for_text("hosts", "has another", 40)
    assert browser.script(NAMES) == ["n2", "n1"]


@pytest_twisted.ensureDeferred
async def test_an_unhealthy_host_is_listed_first_with_its_reason(sandbox: Sandbox, browser: Browser) -> None:
    missing = free_address()
    one = await sandbox.node("n1", join=[missing]).start()
    directory = sandbox.directory / "values"
    directory.mkdir()
    two = await sandbox.node("n2", join=[one], options=["--value-file", str(directory / "value")]).start()
    await two.sees({"n1": "alive", "n2": "alive"})
    browser.open(one.url)
    await browser.wait_for_text("hosts", f"{missing}")
    await browser.wait_for_text("hosts", "has not joined")
    await browser.wait_for_text(
        "remedies", f"check whether {missing} is running and reachable, or remove it from --join"
    )
    shutil.rmtree(directory)
    await one.call("PUT", "/v1/value", json={"a": 1})  # a number cannot be written as a value directory
    await browser.wait_for_text("headline", "The value file of n2 is stale:", 20)
    await browser.wait_for_text("remedies", "run on n2: onevalue status")
    await browser.wait_for_text("hosts", "unhealthy")
    names = browser.script(
        "return [...document.querySelectorAll('#hosts li b, #hosts li a')].map((e) => e.textContent)"
    )
    assert names == [missing, "n2", "n1"]
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_the_page_follows_a_rebuilt_cluster(sandbox: Sandbox, browser: Browser) -> None:
    node = await sandbox.node("n1").start()
    for number in range(3):
        await node.call("PUT", "/v1/value", json={"old": number})
    browser.open(node.url + JSON_VIEW)
    await browser.wait_for_text("value", '"old": 2')
    await node.kill()
    shutil.rmtree(sandbox.directory / node.name)
    await node.start()
    await node.call("PUT", "/v1/value", json={"new": 1})
    await browser.wait_for_text("value", '"new": 1')
