"""User actions and checks on the web page in Chromium."""

import json
import os
from collections.abc import Sequence
from importlib.resources import files
from typing import Any

import pytest
from selenium.webdriver.common.keys import Keys

from tests.lab.sandbox import Node, Sandbox
from tests.support.browser.chromium import CHROMEDRIVER, CHROMIUM, Browser
from tests.support.browser.shop import SCHEMA, SHOP
from tests.support.waiting import eventually

NEEDS_BROWSER = [
    pytest.mark.skipif(
        not (CHROMIUM and CHROMEDRIVER) and not os.environ.get("CI"),
        reason="no browser on this machine: install Debian's packages chromium and chromium-driver",
    ),
]
AXE = (files("axe_core_python") / "axe.min.js").read_text(encoding="utf-8")
CONNECTIONS_PER_HOST = 6
RECENTLY = r"(just now|\d+ seconds ago)"
SMALL_TARGETS = """
    const controls = (document.querySelector("dialog[open]") ?? document)
      .querySelectorAll("a, button, input, select, summary, textarea");
    // WCAG exempts links within sentences. The link that skips the header is for keyboards.
    const isExempt = (e) => e.matches(".skip") || (e.matches("p a") && getComputedStyle(e).display === "inline");
    return [...controls].filter((e) => e.checkVisibility() && !isExempt(e)).flatMap((e) => {
      const { width, height } = (e.matches("[type=checkbox], [type=radio]") ? e.parentNode : e).getBoundingClientRect();
      return Math.min(width, height) < 43.99 ? [`${width} x ${height}: ${e.outerHTML}`] : [];
    });
"""
"""A script that returns the controls that are too small for a finger."""


def violations(browser: Browser, *experimental: str) -> list[str]:
    """Return the page's accessibility violations, according to axe. `experimental` names further rules of it."""
    if not browser.script("return 'axe' in window"):
        browser.script(AXE)
    found: list[dict[str, Any]] = browser.driver.execute_async_script(
        """Promise.allSettled(document.getAnimations().map((each) => each.finished)) // text that fades in is pale
          .then(() => axe.run({ resultTypes: ["violations"], rules: arguments[0] }))
          .then((found) => arguments[1](found.violations))""",
        {rule: {"enabled": True} for rule in experimental},
    )
    return [f"{each['id']}: {[node['html'] for node in each['nodes']]}" for each in found]


async def hosts_are(browser: Browser, wanted: dict[str, str], within_s: float = 20.0) -> None:
    """Wait until the list has these hosts, each with a status that starts with the given text."""

    async def check() -> bool:
        found = browser.hosts()
        assert found.keys() == wanted.keys(), found
        assert all(found[name].startswith(words) for name, words in wanted.items()), found
        return True

    await eventually(check, within_s, f"the page shows {wanted}")


def enter_value(browser: Browser, text: str) -> None:
    """Type a new value into the editor, and go to the review."""
    browser.tab_to("edit")
    browser.press(Keys.ENTER, Keys.CONTROL + "a", text)
    browser.tab_to("writing-go")
    browser.press(Keys.ENTER)


def replace(browser: Browser, old: str, new: str) -> None:
    """Replace a substring in the editor, and go to the review."""
    text = "const t = document.getElementById('writing-text'); t.value = t.value.replace(...arguments);"
    browser.script(text + "t.dispatchEvent(new Event('input'))", old, new)
    browser.tab_to("writing-go")
    browser.press(Keys.ENTER)


async def may_write(browser: Browser) -> None:
    async def is_enabled() -> bool:
        return browser.usable("writing-go")

    await eventually(is_enabled, 5, "it may be written")


async def write(browser: Browser) -> None:
    """Confirm the reviewed change as soon as the button is enabled."""
    await may_write(browser)
    browser.tab_to("writing-go")
    browser.press(Keys.ENTER)


async def shop(sandbox: Sandbox, hosts: int = 1, schema: Any = SCHEMA, options: Sequence[str] = ()) -> list[Node]:
    """Start a cluster with the example's value and schema."""
    file = sandbox.directory / "schema.json"
    file.write_text(json.dumps(schema))
    options = ["--schema", str(file), *options]
    nodes = (
        await sandbox.cluster(hosts, options=options)
        if hosts > 1
        else [await sandbox.node("n1", options=options).start()]
    )
    ack = "&ack=all" if hosts > 1 else ""  # a single node may be waiting for its seeds
    assert (await nodes[0].call("PUT", f"/v1/value?author=ci&message=PR-1{ack}", json=SHOP)).status == 200
    return nodes


async def patch(node: Node, body: object, query: str = "") -> None:
    response = await node.call("PATCH", f"/v1/value?{query}", json=body)
    assert response.status == 200, response.text


async def value_of(node: Node) -> Any:
    return (await node.value())["value"]
