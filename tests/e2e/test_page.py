"""The live page in a real browser, on real nodes: what it shows, how it changes the value, what it says is wrong."""

import os
from importlib.resources import files
from pathlib import Path
from typing import Any

import pytest
from selenium.webdriver.common.keys import Keys

from tests.support.browser import CHROMEDRIVER, CHROMIUM, DISCONNECTED_WITHIN_S, Browser
from tests.support.harness import Node, Sandbox
from tests.support.processes import Program
from tests.support.waiting import ensure_deferred, eventually

pytestmark = [
    pytest.mark.clients,
    pytest.mark.skipif(
        not (CHROMIUM and CHROMEDRIVER) and not os.environ.get("CI"),
        reason="no browser on this machine: install Debian's packages chromium and chromium-driver",
    ),
]
LOGIC = Path(__file__).with_name("page_logic.js").read_text(encoding="utf-8")
AXE = (files("axe_core_python") / "axe.min.js").read_text(encoding="utf-8")
CONNECTIONS_PER_HOST = 6
KEEP_TEXTS = """
    window.texts = [];
    for (const name of arguments) {
      const place = document.getElementById(name);
      new MutationObserver(() => texts.push(place.textContent)).observe(place, { childList: true });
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
WRITE, READ = "write-token-of-tests", "read-token-of-tests"


def violations(browser: Browser) -> list[str]:
    """Return the rules of accessibility that the page breaks, and where."""
    browser.script(AXE)
    found: list[dict[str, Any]] = browser.driver.execute_async_script(
        "const done = arguments[arguments.length - 1]; axe.run().then((found) => done(found.violations))"
    )
    return [f"{each['id']}: {[node['html'] for node in each['nodes']]}" for each in found]


async def hosts_are(browser: Browser, wanted: dict[str, str], within_s: float = 20.0) -> None:
    """Wait until the list has these hosts, and how each is begins with these words."""

    async def check() -> bool:
        found = browser.hosts()
        assert found.keys() == wanted.keys(), found
        assert all(found[name].startswith(words) for name, words in wanted.items()), found
        return True

    await eventually(check, within_s, f"the page shows {wanted}")


def wish(browser: Browser, text: str) -> None:
    """Type a new value, and have the page compare it with the present one."""
    browser.tab_to("edit")
    browser.press(Keys.ENTER, Keys.CONTROL + "a", text)
    browser.tab_to("writing-go")
    browser.press(Keys.ENTER)


def replace(browser: Browser, old: str, new: str) -> None:
    """Change a part of the text in the dialogue, and have the page compare it."""
    text = "const t = document.getElementById('writing-text'); t.value = t.value.replace(...arguments);"
    browser.script(text + "t.dispatchEvent(new Event('input'))", old, new)
    browser.tab_to("writing-go")
    browser.press(Keys.ENTER)


async def write(browser: Browser) -> None:
    """Write what was compared, as soon as that is possible."""

    async def may_write() -> bool:
        return browser.usable("writing-go")

    await eventually(may_write, 5, "it may be written")
    browser.tab_to("writing-go")
    browser.press(Keys.ENTER)


@ensure_deferred
async def test_it_shows_the_cluster_as_it_is(sandbox: Sandbox, browser: Browser) -> None:
    """The value, who wrote it and why, the hosts; a write elsewhere at once, a crash in seconds; no complaint."""
    nodes = await sandbox.cluster(3, options=["--cluster-name", "shop", "--tag", "rack=b"])
    browser.open(nodes[0].url)
    await browser.says("connection", "live")
    await browser.says("value", "42")
    assert (browser.text("cluster"), browser.text("seen")) == ("shop", "seen from n1")
    await hosts_are(browser, dict.fromkeys(("n1", "n2", "n3"), "in sync"))
    assert "rack=b" in browser.text("hosts")
    value = {"release": "v2", "big": 2**60}
    await nodes[1].call("PUT", "/v1/value?author=ann&message=INC-7", json=value)
    await browser.says("value", '"big": 1152921504606846976')
    await browser.says("by", "by ann: “INC-7”")
    await browser.says("headline", "3 of 3 hosts in sync.")
    await browser.says("history", "ann · INC-7 · replicated in ")
    assert browser.driver.title == "shop"
    await nodes[2].kill()
    await hosts_are(browser, {"n3": "down since ", "n1": "in sync", "n2": "in sync"})
    await browser.says("headline", "2 of 3 hosts in sync.")
    await browser.says("more", "n3 ")
    await nodes[1].kill()
    await browser.says("headline", "this node is partitioned, or all the others are down", 20)

    async def is_spoken() -> bool:
        return "partitioned" in str(browser.script("return document.getElementById('announcer').textContent"))

    await eventually(is_spoken, 10, "who cannot see that is told, too")
    assert browser.console_errors() == []


@ensure_deferred
async def test_a_host_that_will_not_come_back_is_forgotten(sandbox: Sandbox, browser: Browser) -> None:
    """The page asks before; after a restart, too, the node waits for the host until then.

    After it, a new start misses the host only because --join names it, and says so.
    """
    nodes = await sandbox.cluster(3)
    await nodes[2].kill()
    browser.open(nodes[0].url)
    await hosts_are(browser, {"n3": "down", "n1": "in sync", "n2": "in sync"})
    await nodes[0].stop()
    await nodes[0].start()
    await browser.says("headline", "2 of 3 hosts in sync.", 20)
    forget = "document.querySelector('#hosts button').click()"
    browser.script(forget)
    browser.press(Keys.ESCAPE)
    assert not browser.shown("forgetting")
    browser.script(forget)
    assert browser.text("forgetting-heading") == "Remove n3?"
    browser.tab_to("forgetting-go")
    browser.press(Keys.ENTER)
    await hosts_are(browser, {"n1": "in sync", "n2": "in sync"})
    await browser.says("headline", "2 of 2 hosts in sync.")
    await nodes[0].stop()
    await nodes[0].start()
    await browser.says("remedies", f"check whether {nodes[2].host} is running and reachable, or remove it from --join")
    assert browser.console_errors() == []


@ensure_deferred
async def test_the_value_is_changed_and_changed_back_by_keyboard_alone(sandbox: Sandbox, browser: Browser) -> None:
    """A key opens a dialogue, which shows what changes before anything is written, and takes the reason."""
    nodes = await sandbox.cluster(2)
    browser.open(nodes[0].url)
    await browser.says("value", "42")
    browser.press("e")
    assert browser.focused() == "writing-text"
    assert browser.script("return document.getElementById('writing-text').selectionEnd") == 0
    browser.press(Keys.CONTROL + "a", "[1,]")
    await browser.says("writing-fault", "trailing comma before ]")
    await browser.says("writing-place", "[1,]")
    browser.press(Keys.CONTROL + "a", "False")
    await browser.says("writing-fault", "unexpected False: use false.")
    assert not browser.shown("as-text")
    browser.press(Keys.CONTROL + "a", "on")
    await browser.says("writing-fault", "a string needs double quotes")
    browser.tab_to("as-text")
    browser.press(Keys.ENTER)
    browser.tab_to("writing-go")
    browser.script(HOLD_REVIEW_TIMER)
    browser.press(Keys.ENTER)
    assert browser.text("diff").split("\n") == ["- 42", '+ "on"']
    assert browser.focused() == "message"
    browser.press(Keys.ENTER)  # whoever pressed twice has not looked
    assert await nodes[1].get() == "42"
    browser.script("releaseTimer()")
    browser.press("INC-9")
    browser.tab_to("author")
    browser.press("ann")
    await write(browser)
    await browser.says("value", '"on"')
    await browser.says("history", "ann · INC-9")
    assert not browser.shown("writing")

    async def everywhere() -> bool:
        return await nodes[1].get() == '"on"'

    await eventually(everywhere, 5, "the other node has it")
    browser.press("u")
    await browser.says("diff", "+ 42")
    assert await nodes[0].get() == '"on"'
    await write(browser)
    await browser.says("by", "by ann: “undo of INC-9”")
    assert await nodes[0].get() == "42"
    browser.press("e", Keys.ESCAPE)
    assert not browser.shown("writing")
    assert browser.console_errors() == []


@ensure_deferred
async def test_nothing_is_written_over_that_was_not_seen(sandbox: Sandbox, browser: Browser) -> None:
    """Changes of different lines are both kept. Where the same line changed, it is compared anew."""
    node = await sandbox.node("n1").start()
    await node.call("PUT", "/v1/value", json={"a": 1, "b": 1, "c": 1})
    browser.open(node.url)
    await browser.says("value", '"a": 1')
    browser.press("e")
    replace(browser, '"a": 1', '"a": 2')
    await node.call("PUT", "/v1/value?author=tom", json={"a": 1, "b": 1, "c": 5})
    await browser.says("writing-news", "changed by tom in the meantime. Both changes are kept")
    assert '"c": 5' in browser.text("diff")
    await node.call("PUT", "/v1/value?author=tom", json={"a": 3, "b": 1, "c": 5})
    await browser.says("writing-news", "check what you would overwrite")
    assert '-   "a": 3,\n+   "a": 2,' in browser.text("diff")
    await write(browser)
    await browser.says("value", '"a": 2')
    assert (await node.value())["value"] == {"a": 2, "b": 1, "c": 5}
    assert browser.console_errors() == []


@ensure_deferred
async def test_of_a_change_that_cannot_be_undone_the_states_before_are_offered(
    sandbox: Sandbox, browser: Browser
) -> None:
    """A later write changed the same part: the page says so, and goes back to a state only when asked to."""
    node = await sandbox.node("n1").start()
    for value in (7, 8, 9):
        await node.set(value)
    browser.open(node.url)
    await browser.says("history", "8 → 9")
    browser.script("document.querySelectorAll('#history button')[1].click()")
    await browser.says("writing-news", "was changed again")
    browser.script("[...document.querySelectorAll('#candidates li')].at(-1).querySelector('button').click()")
    await browser.says("diff", "- 9")
    await write(browser)
    await browser.says("by", "back to")
    assert browser.console_errors() == []


async def writes_to_silence(sandbox: Sandbox, browser: Browser) -> tuple[Node, Program]:
    """Return a node that stands still, after its page has asked it to write 7."""
    node = await sandbox.node("n1").start()
    browser.open(node.url)
    await browser.says("value", "42")
    wish(browser, "7")
    assert node.process is not None
    node.process.signal("STOP")
    await write(browser)
    return node, node.process


@ensure_deferred
async def test_a_write_that_was_left_does_not_touch_the_next(sandbox: Sandbox, browser: Browser) -> None:
    """Its answer comes when the dialog is open again, for another: that stays as it is, and says what has changed."""
    _, process = await writes_to_silence(sandbox, browser)
    browser.script("document.getElementById('writing-cancel').click()")
    assert not browser.shown("writing")
    browser.tab_to("edit")
    browser.press(Keys.ENTER, Keys.CONTROL + "a", "8")
    process.signal("CONT")
    await browser.says("value", "7")
    await browser.says("writing-news", "in the meantime")
    assert browser.shown("writing")
    assert browser.script("return document.getElementById('writing-text').value") == "8"
    assert browser.console_errors() == []


@ensure_deferred
async def test_the_focus_stays_on_a_button_that_waits(sandbox: Sandbox, browser: Browser) -> None:
    """While the node is silent: nothing has to be looked for with the tabulator when it speaks again."""
    node, process = await writes_to_silence(sandbox, browser)
    assert (browser.text("writing-go"), browser.usable("writing-go")) == ("Saving", False)
    browser.press(Keys.ENTER)  # is no second write
    assert browser.focused() == "writing-go"
    process.signal("CONT")
    await browser.says("value", "7")
    assert (browser.focused(), await node.get()) == ("edit", "7")
    await node.stop()
    await browser.says("connection", "disconnected")
    assert (browser.focused(), browser.usable("edit")) == ("edit", False)
    browser.press(Keys.ENTER)
    assert not browser.shown("writing")
    assert browser.console_errors() == []


@ensure_deferred
async def test_a_large_value_folds_and_can_be_searched(sandbox: Sandbox, browser: Browser) -> None:
    """It is read by the page itself; one field of it is changed; why it could not be read is said as an alert."""
    node = await sandbox.node("n1").start()
    value = {"flags": {f"f{number:04}": {"on": False} for number in range(1500)}, "name": "x"}
    await node.call("PUT", "/v1/value", json=value)
    browser.open(node.url)
    await browser.says("value", '"flags": { … }, 1500')
    browser.press("/")
    browser.press("f0777")
    await browser.says("value", '"f0777": {')
    assert "f0778" not in browser.text("value")
    browser.script("window.node = fetch; fetch = async () => new Response('<html>', { status: 502 })")
    browser.tab_to("edit")
    browser.press(Keys.ENTER)
    await browser.says("writing-problem", "The response is not from a node: HTTP status 502, bad gateway.")
    assert browser.script("return document.getElementById('writing-problem').role") == "alert"
    browser.script("fetch = window.node")
    browser.press(Keys.ESCAPE, Keys.ENTER)

    async def is_there() -> bool:
        return bool(browser.script("return document.getElementById('writing-text').value.includes('f0777')"))

    await eventually(is_there, 10, "the text can be edited")
    replace(browser, '"x"', '"y"')
    assert '-   "name": "x"\n+   "name": "y"' in browser.text("diff")
    await write(browser)
    await browser.says("history", 'name: "x" → "y"')
    assert browser.console_errors() == []


@ensure_deferred
async def test_an_unreachable_node_is_reported(sandbox: Sandbox, browser: Browser) -> None:
    """Stopped, it is disconnected at once, halted, soon; what is old can be read, not changed, and it comes back."""
    node = await sandbox.node("n1").start()
    browser.open(node.url)
    await browser.says("connection", "live")
    await node.stop()
    await browser.says("connection", "disconnected")
    await browser.says("more", "The data below is")
    assert not browser.usable("edit")
    assert "Disconnected" in browser.driver.title
    assert violations(browser) == []
    await node.start()
    await browser.says("connection", "live", 15)
    assert "The data below is" not in browser.text("more")
    assert node.process is not None
    node.process.signal("STOP")
    await browser.says("connection", "disconnected", DISCONNECTED_WITHIN_S)
    node.process.signal("CONT")
    await browser.says("connection", "live", 15)
    assert browser.console_errors() == []


@ensure_deferred
async def test_a_node_that_learns_does_not_call_itself_the_whole_cluster(sandbox: Sandbox, browser: Browser) -> None:
    """What the others hold is not known, so its value is not called the one that all hold."""
    nobody = sandbox.node("n2")
    node = await sandbox.node("n1", options=["--join", nobody.host, "--join-timeout", "600"]).start(ready=False)
    browser.open(node.url)
    await browser.says("headline", "This host is fetching the value")
    await nobody.start(ready=False)
    await browser.says("headline", "2 of 2 hosts in sync.", 30)
    assert browser.console_errors() == []


@pytest.mark.without("value-dir")  # the value is no object, so the page would say that the folder is old
@ensure_deferred
@pytest.mark.extended
async def test_tabs_that_are_hidden_leave_room_for_the_one_that_is_shown(sandbox: Sandbox, browser: Browser) -> None:
    """A browser has six connections to a host. Who is shown again connects at once, and nobody hears of a loss."""
    node = await sandbox.node("n1").start()
    try:
        tabs = []
        for _ in range(CONNECTIONS_PER_HOST + 1):
            tabs.append(browser.open_tab(node.url, hidden_max_ms=100))
            await browser.says("connection", "live")
            browser.script(KEEP_TEXTS, "connection", "announcer")
        browser.show_tab(tabs[0])
        await browser.says("connection", "live")
        await node.set(7)
        await browser.says("announcer", "now 7")  # it would come after the news of a loss
        assert browser.script("return texts") == ["connecting", "live", "The value is now 7, written at n1."]
    finally:
        browser.close_tabs()


@ensure_deferred
async def test_a_token_is_asked_for(sandbox: Sandbox, browser: Browser) -> None:
    """To read, and a better one to write; it is kept for the tab alone, and forgotten when one says so."""
    tokens = sandbox.folder / "tokens"
    tokens.touch(mode=0o600)
    tokens.write_text(f"write {WRITE} ann\nread {READ}\n", encoding="ascii")
    node: Node = await sandbox.node("n1", options=["--token-file", str(tokens)]).start()
    browser.open(node.url)
    await browser.says("headline", "requires a token")
    assert browser.focused() == "gate-token"
    assert not browser.shown("for-programs")  # a link sends no token
    assert violations(browser) == []
    browser.press("wrong-token-of-tests", Keys.ENTER)
    await browser.says("gate-why", "does not recognize")
    browser.tab_to("gate-token")
    browser.press(READ, Keys.ENTER)
    await browser.says("value", "42")
    assert not browser.shown("gate")
    await browser.says("why-not", "read-only access")
    wish(browser, "7")
    await write(browser)
    await browser.says("writing-problem", "read-only")
    assert browser.focused() == "writing-token"
    browser.press(WRITE, Keys.ENTER)
    await browser.says("value", "7")
    await browser.says("by", "by ann")

    async def may_write() -> bool:
        return not browser.shown("why-not")

    await eventually(may_write, 5, "the page has the better token")
    assert WRITE not in str(browser.script("return [document.cookie, JSON.stringify(localStorage), location.href]"))
    browser.tab_to("forget-token", 60)
    browser.press(Keys.ENTER)
    await browser.says("headline", "requires a token")
    assert browser.console_errors() == []


@pytest.mark.parametrize(
    "looks", [[(320, True)], pytest.param([(1280, False), (768, True), (320, False)], marks=pytest.mark.extended)]
)
@ensure_deferred
async def test_everybody_can_use_it(sandbox: Sandbox, browser: Browser, looks: list[tuple[int, bool]]) -> None:
    """At any width, in light and dark, by the rules of axe; with values that try to be markup, and long ones."""
    node = await sandbox.node("n1").start()
    hostile = "<img src=x onerror=alert(1)>" + "x" * 300
    await node.call("PUT", "/v1/value", json={hostile: [hostile, {"a": list(range(50))}]})
    for width, dark in looks:
        browser.open(node.url, width, dark=dark)
        await browser.says("value", "<img src=x")
        assert browser.overflow() == 0, width
        assert violations(browser) == [], (width, dark)
        browser.script("document.getElementById('events-card').open = true")
        browser.tab_to("edit")
        browser.press(Keys.ENTER)
        assert violations(browser) == [], (width, dark)
        assert browser.overflow() == 0, width
        browser.press(Keys.ESCAPE, "u")
        await browser.says("diff", "+ 42")
        assert violations(browser) == [], (width, dark)
        browser.press(Keys.ESCAPE)
        assert browser.console_errors() == []
    await node.call("PUT", "/v1/value", json="long " * 3000)
    await browser.says("value", "long long")
    assert violations(browser) == []


@ensure_deferred
async def test_its_modules_do_what_they_say(sandbox: Sandbox, browser: Browser) -> None:
    """Those that need no page: the reader of events, pauses, JSON as text, words."""
    node = await sandbox.node("n1").start()
    browser.open(node.url)
    assert browser.driver.execute_async_script(LOGIC) == []


@ensure_deferred
async def test_a_value_that_the_schema_refuses_can_be_forced(sandbox: Sandbox, browser: Browser) -> None:
    """The page shows the node's words, and the button says what it does now."""
    schema = sandbox.folder / "schema.json"
    schema.write_text('{"maximum": 100}')
    node = await sandbox.node("n1", options=["--schema", str(schema)]).start()
    browser.open(node.url)
    await browser.says("value", "42")
    wish(browser, "250")
    await write(browser)
    await browser.says("writing-problem", "Not saved: the value must be at most 100, not 250 (schema).")
    assert browser.text("writing-go") == "Save anyway"
    await write(browser)
    await browser.says("value", "250")
    await browser.says("history", "(schema ignored)")
    await node.call("PUT", "/v1/value", json=20)
    await browser.says("value", "20")
    browser.press("u")
    await browser.says("diff", "+ 250")
    await write(browser)  # a way back is not refused
    await browser.says("value", "250")
    assert browser.console_errors() == []
