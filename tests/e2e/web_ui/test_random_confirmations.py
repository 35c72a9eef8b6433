"""After random overrides, steps and kills, a program gets what the last confirmation said, at the times that it said.

All changes begin and end at a few times that are ten minutes apart. Once they are confirmed, the node's clocks jump
from one of those times to the next. A parent is changed before its child, whose confirmations must allow for that.
"""

import random
import re
import time
from datetime import UTC, datetime
from typing import NamedTuple

import pytest
import pytest_twisted

import onevalue
from tests.drills.scenes.clock import clock_skip_reason, faked_clock
from tests.support.browser.actions import NEEDS_BROWSER
from tests.support.browser.schedule_page import SchedulePage
from tests.support.browser.switchboard import switch
from tests.support.flags.examples import on_for
from tests.support.seeds import SEED
from tests.support.waiting import eventually

pytestmark = NEEDS_BROWSER

RANDOM_FLAGS = 3
CHANGES_PER_FLAG = 4
SLOTS = 5
SLOT_S = 600
PERCENTS = (0, 25, 50, 100)
PARENTS = {"random_child": "random_parent", "waiting_child": "killed_parent"}
USERS = [f"user{number}" for number in range(400)]

ENTER_END = """
    const field = document.getElementById("change-date");
    field.value = arguments[0];
    field.dispatchEvent(new Event("input"));
"""
CLEAR = "for (const id of ['change-diff', 'change-problem']) document.getElementById(id).replaceChildren()"
HAS_PREVIEW = """
    document.querySelector("#change-diff:not(.outdated) > *") !== null
    || document.getElementById("change-problem").textContent !== ""
"""


class Change(NamedTuple):
    """`control` is a percentage, "switch" or "banner". `timing` is "now", "until" or "from" the time of `slot`."""

    control: int | str
    timing: str = "now"
    slot: int = 0


def random_changes(chance, controls=(*PERCENTS, "switch", "switch", "banner")):
    timings = ("now", "until", "until", "until", "from")
    slots = chance.sample(range(SLOTS), CHANGES_PER_FLAG)
    return [Change(chance.choice(controls), chance.choice(timings), slot) for slot in slots]


def spelt(at, form="%Y-%m-%dT%H:%M"):
    return datetime.fromtimestamp(at, UTC).strftime(form)


def result_in(text):
    """Return "off" or a percentage."""
    if re.search(r"\boff\b", text, re.IGNORECASE):
        return "off"
    if percent := re.search(r"\d+%", text):
        return percent[0]
    return "100%" if "everyone" in text else "0%"


def promise_in(text, times):
    """Read a dialog. Return the result now and after each of `times`, or None if it says that nothing changes."""
    promise = []
    for when, after in re.findall(r"^(until .*|then)\t.*\t(.*)$", text, re.MULTILINE):
        clocks = [spelt(at, "%H:%M") for at in times]
        end = clocks.index(when[-5:]) + 1 if when.startswith("until") else len(times) + 1
        promise += [result_in(after)] * (end - len(promise))
    sentences = re.findall(r"^(?:After\n|The flag will be )(.*)", text, re.MULTILINE)
    assert not (promise and sentences), f"two predictions: {text}"
    if sentences:
        return [result_in(sentences[0])] * (len(times) + 1)
    return promise or None


def first_promise(name, promises):
    """Return what a flag gives before its first change."""
    if name in PARENTS:
        return ["off" if result == "off" else "0%" for result in promises[PARENTS[name]]]
    return ["100%" if name in PARENTS.values() else "0%"] * (SLOTS + 1)


def result_of(program, name):
    if not program.enabled(name, user="qa", default=False):
        return "off"
    share = 100 * sum(program.enabled(name, user=user, default=False) for user in USERS) / len(USERS)
    return f"{min(PERCENTS, key=lambda percent: abs(percent - share))}%"


async def open_dialog(page, name, change, chance):
    if change.control in PERCENTS:
        position = page.each("#percent-steps button", "textContent").index(f"{change.control}%")
        return await page.press(f"#percent-steps :nth-child({position + 1})")
    labels = [label for label in page.each("#temporary button", "ariaLabel") if not label.startswith("Extend")]
    if change.control == "banner" and labels:
        return await page.press(f'#temporary [aria-label="{chance.choice(labels)}"]')
    return await page.press(switch(f".{name}"))


async def confirm(page, change, at):
    """Return the text that was confirmed, or "" if the change is refused or has no effect."""
    browser = page.browser
    await page.until(f"({HAS_PREVIEW})")
    if change.timing == "from" and browser.shown("change-when"):
        page.enter_start(spelt(at))
        browser.script(CLEAR)
    elif change.timing == "until" and browser.shown("change-for"):
        page.choose("#change-for", "Until a date…")
        browser.script(ENTER_END, spelt(at))
    await page.until(f"({HAS_PREVIEW})")
    text = page.get("#change-diff", "innerText")
    if browser.shown("change-problem") or "stays as it is" in text:
        await page.press("#change-cancel")
        return ""
    await page.confirm()
    return text


@pytest.mark.slow
@pytest.mark.seeded
@pytest.mark.skipif(clock_skip_reason() is not None, reason=clock_skip_reason() or "")
@pytest_twisted.ensureDeferred
async def test_a_program_gets_what_the_screen_has_promised(sandbox, browser, request):
    chance = random.Random(SEED)
    sequences = {f"random{number}": random_changes(chance) for number in range(RANDOM_FLAGS)}
    sequences["hidden_end"] = [Change(100)]  # its end changes nothing until the flag is raised
    sequences["random_parent"] = random_changes(chance, ("switch", "switch", "banner"))
    sequences["random_child"] = random_changes(chance)
    sequences["killed_parent"] = [Change("switch", "until", 2), Change("switch", "from", 4)]
    sequences["waiting_child"] = [Change(50), Change(100, "from", 1)]
    times = [(time.time() // SLOT_S + 2 + slot) * SLOT_S for slot in range(SLOTS)]

    offset = sandbox.directory / "offset"
    offset.write_text("+0")
    node = sandbox.node("n1")
    node.environ = faked_clock() | {"FAKETIME_TIMESTAMP_FILE": str(offset), "FAKETIME_NO_CACHE": "1"}
    del node.environ["FAKETIME_DONT_FAKE_MONOTONIC"]  # overrides count down on that clock
    await node.start()
    flags = {name: on_for(percent=0, users={"qa": True}) for name in sequences}
    flags["hidden_end"]["schedule"] = {f"{spelt(times[2])}Z": 0}
    for child, parent in PARENTS.items():
        flags[child]["disabled_for"] = {"$without": [parent]}
        flags[parent] = on_for(percent=100)
    flags["slot"] = on_for(percent=0) | {"schedule": {f"{spelt(at)}Z": slot + 1 for slot, at in enumerate(times)}}
    assert (await node.call("PUT", "/v1/value", json=flags)).status == 200

    program = onevalue.Nodes([node.url]).watch(name="orders", cache_dir=False)
    request.addfinalizer(program.stop)
    page = SchedulePage(browser)
    page.set_zone("UTC")
    request.addfinalizer(lambda: page.set_zone(""))
    promises = {}
    screens = {name: [] for name in sequences}

    async def keeps_promises(slot):
        async def check():
            assert program.value["slot"]["enabled_for"]["percent"] == slot
            for name, promise in promises.items():
                assert result_of(program, name) == promise[slot], f"SEED={SEED}, {name}, slot {slot}: {screens[name]}"
            return True

        await eventually(check, 10, "the program gets what the screen has said")

    for name, changes in sequences.items():
        browser.open(f"{node.url}/?key=.{name}")
        await page.shows("#percent-steps")
        promises[name] = first_promise(name, promises)
        for change in changes:
            await open_dialog(page, name, change, chance)
            text = await confirm(page, change, times[change.slot])
            screens[name].append((change, text))
            promises[name] = promise_in(text, times) or promises[name]
            await keeps_promises(0)
            is_on = promises[name][0] != "off"
            await page.shows(f"[data-path='.{name}'][data-on={str(is_on).lower()}]")

    browser.driver.get("about:blank")
    for slot, at in enumerate(times, 1):
        jump = offset.with_suffix(".new")
        jump.write_text(f"+{at + 60 - time.time():.0f}")
        jump.replace(offset)
        await node.call("GET", "/v1/status")  # wakes the node
        await keeps_promises(slot)
