"""Signing out, with several tabs and nodes."""

import pytest
import pytest_twisted

from tests.lab.secured_processes import ADMIN, AS_ADMIN, READER, issue, secured, token_file
from tests.support.browser.actions import NEEDS_BROWSER, violations
from tests.support.browser.switchboard import Switchboard, row

pytestmark = NEEDS_BROWSER


@pytest_twisted.ensureDeferred
async def test_signing_out_empties_other_tabs_and_names_the_other_node(sandbox, browser):
    options = ["--token-file", str(token_file(sandbox, f"write {ADMIN} ann", f"read {READER}"))]
    one = await sandbox.node("n1", options=options).start()
    two = await sandbox.node("n2", join=[one], options=options).start()
    await one.call("PUT", "/v1/value?ack=all", json={"secret_launch": True}, headers=AS_ADMIN)
    page = Switchboard(browser)
    browser.open(one.url)
    await page.sign_in(ADMIN)
    await page.click(f'#hosts a[href^="{two.url}"]')
    await page.sign_in(ADMIN)
    await page.shows(row(".secret_launch"))
    first = browser.driver.current_window_handle
    try:
        browser.open_tab(two.url)
        await page.click("#sign-out")
        await page.shows("#signed-out", "sign out there too: n1.")
        assert violations(browser) == []
        await page.click("#signed-out a")
        await page.shows("#user", "ann")
        browser.show_tab(first)
        await page.shows("#gate")
        assert "secret_launch" not in browser.driver.page_source
    finally:
        browser.close_tabs()


@pytest_twisted.ensureDeferred
async def test_a_tab_whose_token_is_revoked_shows_no_flags(sandbox, browser):
    node = await secured(sandbox, f"write {ADMIN} ann\nread {READER}\n")
    page = Switchboard(browser)
    browser.open(node.url)
    await page.sign_in(await issue(node, "storefront", write=[".shop"]))
    await page.shows(row(".shop.checkout"))
    await node.call("DELETE", "/v1/tokens/storefront", headers=AS_ADMIN)
    await page.shows("#gate-why", "revoked")
    await page.lacks(row(".shop.checkout"))
    await page.sign_in(ADMIN)
    await page.shows(row(".shop.checkout"))


@pytest.mark.parametrize("stays_signed_in", [True, False])
@pytest_twisted.ensureDeferred
async def test_back_does_not_return_to_a_page_that_has_missed_a_sign_out(sandbox, browser, stays_signed_in):
    node = await secured(sandbox, f"write {ADMIN} ann")
    page = Switchboard(browser)

    async def sign_in():
        await page.shows("#gate")
        browser.script("document.getElementById('gate-stay').checked = arguments[0]", stays_signed_in)
        await page.sign_in(ADMIN)

    browser.open(node.url)
    await sign_in()
    await page.shows(row(".shop.checkout"))
    first = browser.driver.current_window_handle
    browser.driver.get(f"{node.url}/healthz")
    try:
        browser.open_tab(node.url)
        if not stays_signed_in:
            await sign_in()
        await page.click("#sign-out")
        await page.shows("#gate")
        browser.show_tab(first)
        browser.driver.back()
        await page.shows("#gate")
        await page.lacks(row(".shop.checkout"))
    finally:
        browser.close_tabs()
