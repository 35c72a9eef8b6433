"""A page object for the list of keys. It uses real clicks, taps and keys, so a covered control fails its test."""

import json
from contextlib import suppress
from typing import Any

from selenium.common.exceptions import StaleElementReferenceException
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys
from selenium.webdriver.support.select import Select

from tests.support.browser.chromium import Browser
from tests.support.waiting import eventually

CLICK_ATTEMPTS_MAX = 3

RECORD_TEXTS = """
    const place = document.querySelector(arguments[0]);
    place.texts = [];
    const changes = { childList: true, characterData: true, subtree: true };
    new MutationObserver(() => place.texts.push(place.textContent)).observe(place, changes);
"""


def row(path: str, inner: str = "") -> str:
    """Return the selector of a key's row, or of an element in it."""
    return f"[data-path={json.dumps(path, ensure_ascii=False)}] {inner}"


def switch(path: str) -> str:
    """Return the selector of a key's switch."""
    return row(path, "[role=switch]")


class Switchboard:
    """The page in a browser. Elements are named by CSS selectors."""

    def __init__(self, browser: Browser) -> None:
        self.browser = browser

    async def until(self, condition: str, *arguments: object, within_s: float = 5.0) -> None:
        async def check() -> bool:
            return bool(self.browser.script(f"return {condition}", *arguments))

        await eventually(check, within_s, f"{condition} {arguments}", poll_max_s=0.2)

    def get(self, selector: str, name: str) -> Any:
        return self.browser.script("return document.querySelector(arguments[0])[arguments[1]]", selector, name)

    async def shows(self, selector: str, text: str = "", within_s: float = 5.0) -> None:
        """Wait until an element is visible and contains a text."""
        script = "const e = document.querySelector(arguments[0]); return e?.checkVisibility() ? e.innerText : null"

        async def check() -> bool:
            found = self.browser.script(script, selector)
            assert found is not None, "it is missing or hidden"
            assert text in found, found
            return True

        await eventually(check, within_s, f"{selector} shows {text!r}", poll_max_s=0.2)

    def record(self, selector: str) -> None:
        """Keep each later text of an element. Polling would miss one that is shown only briefly."""
        self.browser.script(RECORD_TEXTS, selector)

    def recorded(self, selector: str) -> list[str]:
        return self.get(selector, "texts")

    async def lacks(self, selector: str) -> None:
        await self.until("!document.querySelector(arguments[0])?.checkVisibility()", selector)

    async def lists(self, *paths: str) -> None:
        async def check() -> bool:
            found = self.browser.script("return [...document.querySelectorAll('.key')].map((e) => e.dataset.path)")
            assert sorted(found) == sorted(paths), found
            return True

        await eventually(check, 5, f"the page lists {paths}")

    def is_locked(self, selector: str) -> bool:
        return bool(self.get(selector, "ariaDisabled") or self.get(selector, "readOnly"))

    async def click(self, selector: str) -> None:
        """Click an element, once it is visible and enabled."""
        for _ in range(CLICK_ATTEMPTS_MAX):
            await self.shows(f"{selector}:not([aria-disabled])")
            with suppress(StaleElementReferenceException):  # the page has just replaced it, so nothing was clicked
                self.browser.driver.find_element(By.CSS_SELECTOR, selector).click()
                return
        raise AssertionError(f"the page keeps replacing {selector}")

    async def tap(self, selector: str) -> None:
        """Touch the centre of an element without scrolling, once it is enabled."""
        await self.shows(f"{selector}:not([aria-disabled])")
        box = self.browser.script("return document.querySelector(arguments[0]).getBoundingClientRect()", selector)
        point = {"x": box["x"] + box["width"] / 2, "y": box["y"] + box["height"] / 2}
        for kind, points in (("touchStart", [point]), ("touchEnd", [])):
            self.browser.driver.execute_cdp_cmd("Input.dispatchTouchEvent", {"type": kind, "touchPoints": points})

    def fill(self, selector: str, text: str) -> None:
        field = self.browser.driver.find_element(By.CSS_SELECTOR, selector)
        field.send_keys(Keys.CONTROL + "a" + Keys.NULL + (text or Keys.BACKSPACE))

    def unfold(self, section: str) -> None:
        """Open a form, if a narrow screen has folded it."""
        control = self.browser.driver.find_element(By.CSS_SELECTOR, f"{section} > .unfold")
        if control.is_displayed():
            control.click()

    def choose(self, selector: str, label: str) -> None:
        Select(self.browser.driver.find_element(By.CSS_SELECTOR, selector)).select_by_visible_text(label)

    async def confirm(self, diff: str = "") -> None:
        """Confirm the change of one key once the dialog shows this difference, and wait until it is written."""
        await self.shows("#change-diff", diff)
        await self.click("#change-go")
        await self.lacks("#change")

    async def sign_in(self, token: str) -> None:
        await self.shows("#gate")
        self.fill("#gate-token", token + Keys.ENTER)
