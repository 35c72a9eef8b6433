"""The page's count of programs in Chromium, on real nodes and programs."""

import sys
from itertools import count

import pytest_twisted

from tests.lab.processes import Process
from tests.lab.secured_processes import ADMIN, AS_ADMIN, READER, issue, secured
from tests.support.browser.actions import NEEDS_BROWSER, patch, shop, violations
from tests.support.browser.rules_page import RulesPage
from tests.support.browser.switchboard import Switchboard, row, switch
from tests.support.waiting import eventually, pause

pytestmark = NEEDS_BROWSER

WRITE_INTERVAL_S = 1.0
CRASHING_WORKERS = """
import os, time, onevalue
for _ in range(6):
    if os.fork() == 0:
        flags = onevalue.watch(name="worker")
        while flags.enabled("pay.wallet"):
            time.sleep(0.05)
        time.sleep(0.3)  # for its receipt
        os._exit(1)
    os.wait()
"""


def watch(sandbox, node, name="program", **environ):
    command = [sys.executable, "-c", f"import onevalue\nfor _ in onevalue.watch(name={name!r}): pass"]
    return Process("program", command, {"ONEVALUE_URL": node.url, **environ}, sandbox.directory)


@pytest_twisted.ensureDeferred
async def test_the_receipt_of_a_switch_ignores_later_writes(sandbox, browser):
    (node,), page = await shop(sandbox, 1), Switchboard(browser)
    program = watch(sandbox, node)
    try:
        browser.open(node.url)
        await page.shows("#programs", "1 of 1")
        await page.click(switch(".shop.checkout"))
        await page.confirm()
        await page.shows(row(".shop.checkout", ".receipt"), "received by 1 of 1")
        program.signal("STOP")
        await patch(node, {"pay": {"retries": 9}})
        await page.shows("#programs", "0 of 1")
        assert "received by 1 of 1" in page.get(row(".shop.checkout", ".receipt"), "textContent")
    finally:
        await program.kill()


@pytest_twisted.ensureDeferred
async def test_the_last_program_disconnects(sandbox, browser):
    (node,), page = await shop(sandbox, 1), Switchboard(browser)
    program = watch(sandbox, node)
    try:
        browser.open(node.url)
        await page.shows("#programs", "1 of 1", 20)
    finally:
        await program.kill()
    await page.shows("#programs", "No programs are connected; 1 recently disconnected", 20)

    await patch(node, {"pay": {"retries": 9}})
    await page.shows("#ended-count", "1 program recently disconnected")
    await page.lacks("#programs-lacking")
    await page.click("#ended-count")
    await page.shows("#programs-ended", f"pid {program.pid}")
    await page.click("#tools-toggle")
    await page.lacks("#hosts-card")


@pytest_twisted.ensureDeferred
async def test_a_suspected_crash_loop_is_a_folded_warning(sandbox, browser):
    (node,), page = await shop(sandbox, 1), Switchboard(browser)
    await patch(node, {"pay": {"wallet": True}})
    command = [sys.executable, "-c", CRASHING_WORKERS]
    program = Process("program", command, {"ONEVALUE_URL": node.url}, sandbox.directory)
    try:
        browser.open(node.url, 390, touch=True)
        await page.until("document.getElementById('programs').textContent.includes('1 of 1')", within_s=20)
        await patch(node, {"pay": {"wallet": False}})  # a kill switch never makes the cluster unhealthy
        await page.shows("#warnings-summary", "Warning: program worker", 30)
        await page.shows("#now[data-level=good]")
        assert "dismiss" not in page.get("#warnings", "innerText")
        assert browser.overflow() == 0
        assert violations(browser) == []
        await page.tap("#warnings-summary")
        await page.shows("#warnings-list", "onevalue dismiss --program worker")
    finally:
        await program.kill()


@pytest_twisted.ensureDeferred
async def test_the_programs_of_a_failed_member_are_listed(sandbox, browser):
    nodes, page = await shop(sandbox, 3), Switchboard(browser)
    program = watch(sandbox, nodes[2], "<b>api</b>")

    async def is_shared():
        fleet = (await nodes[0].call("GET", "/v1/fleet")).json()["programs"]
        return (fleet["have"], fleet["incomplete"]) == (1, [])

    try:
        await eventually(is_shared, 20, "the first node has a copy of the stream")
        await nodes[2].kill()
        browser.open(nodes[0].url)
        await page.click(switch(".shop.checkout"))
        await page.confirm()
        await page.shows("#programs-lacking", "has not been", 30)
        await page.shows("#programs-lacking b", "<b>api</b>")
        await page.shows("#programs-lacking", f"node {nodes[2].name}")
        await page.shows("#programs", "0 of 1 have the value")
        await page.shows("#applications b", "<b>api</b>")
        await page.shows("#applications .lagging", "0 of 1")
        assert browser.console_errors() == []
    finally:
        await program.kill()


@pytest_twisted.ensureDeferred
async def test_a_receipt_is_pending_before_it_is_overdue(sandbox, browser):
    nodes, page = await shop(sandbox, 2), Switchboard(browser)
    program = watch(sandbox, nodes[1])
    try:
        browser.open(nodes[0].url)
        await page.shows("#programs", "1 of 1", 20)
        program.signal("STOP")
        page.record("#programs")
        await patch(nodes[0], {"pay": {"retries": 9}})
        await page.shows("#programs", "0 of 1", 10)
        assert "Programs: 1 connected, checking receipts…" in page.recorded("#programs")
        program.signal("CONT")
        await page.shows("#programs", "1 of 1", 20)
    finally:
        await program.kill()


@pytest_twisted.ensureDeferred
async def test_under_steady_writes_the_last_full_count_is_shown(sandbox, browser):
    nodes, page, numbers = await shop(sandbox, 2), Switchboard(browser), count()

    async def is_labelled_after_a_write():
        await patch(nodes[0], {"pay": {"retries": next(numbers) % 2}})
        await pause(WRITE_INTERVAL_S)
        return "before the latest write" in page.recorded("#hosts-lag")

    browser.open(nodes[0].url)
    await page.shows(row(".pay.retries"))
    page.record("#hosts-lag")
    await eventually(is_labelled_after_a_write, 20, "the count is labelled as older than the value")
    await page.until("document.getElementById('hosts-lag').textContent === ''", within_s=10)


@pytest_twisted.ensureDeferred
async def test_a_program_with_a_revoked_token_is_named_at_the_top_and_listed_first(sandbox, browser):
    node = await secured(sandbox, f"write {ADMIN} ann\nread {READER}\n")
    page = RulesPage(browser)
    name = "shop<img/src=x>"
    token = await issue(node, "storefront", write=[".shop"])
    programs = [watch(sandbox, node, "api", ONEVALUE_TOKEN=ADMIN), watch(sandbox, node, name, ONEVALUE_TOKEN=token)]
    try:
        browser.open(node.url)
        await page.sign_in(ADMIN)
        await page.shows("#programs", "2 of 2", 20)
        await node.call("DELETE", "/v1/tokens/storefront", headers=AS_ADMIN)
        await page.click(switch(".shop.checkout"))
        await page.confirm()
        await page.shows("#now", name, 30)
        await page.shows("#now", "revoked", 30)
        await page.shows("#hosts-card table:not([hidden]) b", name)
        assert page.each("img[src=x]", "id") == []
        for width in (1280, 390):
            browser.set_viewport(width, dark=False)
            page.check_accessibility("programs")
    finally:
        for program in programs:
            await program.kill()
