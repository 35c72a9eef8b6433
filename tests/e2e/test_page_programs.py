"""The page's count of programs in Chromium, on real nodes and programs."""

import sys
from itertools import count

from tests.lab.processes import Process
from tests.support.browser.actions import NEEDS_BROWSER, patch, shop
from tests.support.browser.switchboard import Switchboard, row, switch
from tests.support.waiting import ensure_deferred, eventually, pause

pytestmark = NEEDS_BROWSER

WRITE_INTERVAL_S = 1.0


def watch(sandbox, node, name="program"):
    command = [sys.executable, "-c", f"import onevalue\nfor _ in onevalue.watch(name={name!r}): pass"]
    return Process("program", command, {"ONEVALUE_URL": node.url}, sandbox.directory)


@ensure_deferred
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


@ensure_deferred
async def test_the_last_program_disconnects(sandbox, browser):
    (node,), page = await shop(sandbox, 1), Switchboard(browser)
    program = watch(sandbox, node)
    try:
        browser.open(node.url)
        await page.shows("#programs", "1 of 1", 20)
    finally:
        await program.kill()
    await page.shows("#programs", "No programs are connected; 1 recently disconnected", 20)


@ensure_deferred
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
        await page.shows("#programs-lacking", f"<b>api</b> on {nodes[2].name} (node {nodes[2].name}) has not been", 30)
        await page.shows("#programs", "0 of 1 have the value")
        await page.shows("#applications", "<b>api</b> (all keys): 1 replica, 0 of 1 programs have the value")
        assert browser.console_errors() == []
    finally:
        await program.kill()


@ensure_deferred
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


@ensure_deferred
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
