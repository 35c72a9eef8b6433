"""A confirmation says what will happen, and a real program then gets that."""

import json
import re
import time
from contextlib import contextmanager
from datetime import UTC, datetime

import pytest
import pytest_twisted

import onevalue
from tests.lab.secured_processes import ADMIN, AS_ADMIN, issue, secured
from tests.support.browser.actions import NEEDS_BROWSER, patch, value_of
from tests.support.browser.rules_page import node_with
from tests.support.browser.schedule_page import SchedulePage
from tests.support.browser.switchboard import row, switch
from tests.support.flags.examples import on_for
from tests.support.waiting import eventually

pytestmark = NEEDS_BROWSER

SALE = ".shop.sale"
YEAR = datetime.now(UTC).year + 2
LAUNCH = f"{YEAR}-01-12T08:00Z"
LAUNCH_IN_BERLIN = f"12 Jan {YEAR} at 09:00"
WHEN = r"(today|\w+ \d+ \w+( \d+)?) at \d\d:\d\d(:\d\d)?"
BOBS = r"off \(set by bob\)"
KILL_AND_CONFIRM = """
    const request = new XMLHttpRequest();
    request.open("PATCH", "v1/value?for=14400&author=team", false); // blocks the page, so that it misses the write
    request.setRequestHeader("Content-Type", "application/json");
    request.send('{"shop": {"sale": false}}');
    document.getElementById("change-go").click();
"""
SCROLLS_THAT_HIDE_A_WARNING = """
    const dialog = document.getElementById("change");
    const isInView = (node) => {
        const { left, top } = node.getBoundingClientRect();
        return document.elementFromPoint(left + 20, top + 5) === node;
    };
    const hiding = [];
    for (let top = 0; top < dialog.scrollHeight; top += 40) {
        dialog.scrollTop = top;
        const hasButton = isInView(document.getElementById("change-go"));
        if (hasButton && !isInView(dialog.querySelector("#change-diff .news"))) hiding.push(top);
    }
    return dialog.scrollTop > 100 && isInView(document.getElementById("change-go")) ? hiding : null;
"""


@pytest.fixture
def page(browser):
    page = SchedulePage(browser)
    page.expects_errors = False
    page.set_zone("Europe/Berlin")
    yield page
    assert browser.console_errors() == [] or page.expects_errors
    page.set_zone("")


@contextmanager
def program_at(node, token=None):
    program = onevalue.Nodes([node.url], token).watch(name="orders", cache_dir=False)
    try:
        yield program
    finally:
        program.stop()


async def gets(program, is_on, name="shop.sale", user="ann", within_s=5):
    async def check():
        return program.enabled(name, user=user, default=not is_on) == is_on

    await eventually(check, within_s, f"the program gets {is_on}")


async def says(page, selector, pattern):
    """`WHEN` in the pattern stands for a time."""

    async def check():
        text = page.get(selector, "innerText")
        assert re.search(pattern.replace("WHEN", WHEN), text), text
        return True

    await page.shows(selector)
    await eventually(check, 5, f"{selector} matches {pattern}")


def shop(percent, **more):
    return {"shop": {"sale": on_for(percent=percent) | more}}


async def switch_for(node, enabled, for_s, author):
    await patch(node, {"shop": {"sale": enabled}}, f"for={for_s}&author={author}")


async def schedule_of(node):
    return (await value_of(node))["shop"]["sale"].get("schedule", {})


@pytest_twisted.ensureDeferred
async def test_an_on_over_a_longer_kill_says_that_the_flag_goes_off_again(sandbox, browser, page):
    node = await node_with(sandbox, shop(100))
    await switch_for(node, False, 4 * 3600, "bob")
    browser.open(node.url)
    with program_at(node) as program:
        await page.press(switch(SALE))
        page.fill("#change-author", "ann")
        page.choose("#change-for", "15 minutes")
        killed = r"ff until WHEN \(set by bob\), then on for everyone\."
        on_first = r"n for everyone until WHEN \(set by ann\), then o"
        await says(page, "#change-diff", rf"until WHEN\toff\t100%\nuntil WHEN\t{BOBS}\t{BOBS}\nthen\t100%\t100%")
        page.check_accessibility("the confirmation")
        await page.confirm()
        await gets(program, True)
        await says(page, "#temporary", rf"shop.sale is o{on_first}ff until WHEN \(set by bob\)\.")
        await says(page, row(SALE, ".future"), f"O{on_first}{killed}")
        page.check_accessibility("the list")

        await page.press("#temporary [aria-label^='Extend']")
        page.choose("#change-for", "1 day")
        await says(page, "#change-diff", "This hides a temporary change by bob that would end WHEN")
        await page.press("#change-cancel")

        await page.press("#temporary li:first-child [aria-label^='Turn off again']")
        await says(page, "#change-diff", rf"\t100% \(set by ann\)\toff\nuntil WHEN\t{BOBS}\t{BOBS}\nthen")
        await page.confirm()
        await gets(program, False)


@pytest_twisted.ensureDeferred
async def test_a_covered_kill_has_its_own_button(sandbox, browser, page):
    node = await node_with(sandbox, shop(100))
    await switch_for(node, False, 3600, "bob")
    await switch_for(node, True, 600, "ann")
    browser.open(node.url)
    with program_at(node) as program:
        await page.shows("#temporary li:nth-child(2)", "Cancel bob's switch-off")
        await page.press("#temporary li:nth-child(2) button")
        await says(page, "#change-diff", rf"\t{BOBS}\t100%\nthen\t100%\t100%")
        await page.confirm()
        await page.lacks("#temporary li:nth-child(2)")
        await page.press("#temporary [aria-label^='Cancel ann']")
        await page.confirm()
        await page.lacks("#temporary")
        await gets(program, True)


@pytest_twisted.ensureDeferred
async def test_a_short_kill_does_not_promise_that_the_flag_returns(sandbox, browser, page):
    node = await node_with(sandbox, shop(100))
    end = datetime.fromtimestamp(int(time.time()) + 600, UTC).isoformat()
    await patch(node, {"shop": {"sale": {"schedule": {end: False}}}})
    browser.open(node.url)
    with program_at(node) as program:
        await page.press(switch(SALE))
        page.choose("#change-for", "1 hour")
        await says(page, "#change-diff", r"until WHEN\t100%\toff\nthen\toff\toff")
        assert "turns on" not in browser.text("change")
        await page.confirm()
        await gets(program, False)
        await page.shows("#temporary", "shop.sale stays off")
        assert "turns on" not in browser.text("temporary") + page.get(row(SALE), "innerText")


@pytest.mark.slow
@pytest_twisted.ensureDeferred
async def test_a_launch_that_an_override_holds_comes_when_the_row_says(sandbox, browser, page):
    node = await node_with(sandbox, shop(0))
    now = int(time.time())
    launch = datetime.fromtimestamp(now + 3, UTC).isoformat()
    await patch(node, {"shop": {"sale": {"schedule": {launch: 100}}}}, "author=pam&message=Spring%20sale")
    await patch(node, {"shop": {"sale": {"enabled_for": {"percent": 0.001}}}}, "for=8&author=bob")
    [forecast] = (await node.call("POST", "/v1/page/preview", json={"action": "forecast", "path": SALE})).json()[
        "forecasts"
    ]
    promised = forecast["now"][0]["until"]
    assert promised >= now + 8
    browser.open(node.url)
    with program_at(node) as program:
        await says(page, row(SALE, ".future"), r"until WHEN \(set by bob\), then on for everyone\.")
        await gets(program, True, within_s=15)
        assert time.time() > promised - 0.1
    await says(page, row(SALE, ".last"), r"Spring sale \(scheduled by pam for WHEN\)")
    browser.open(node.url)
    await page.shows(row(SALE, ".last"), "Spring sale")


@pytest_twisted.ensureDeferred
async def test_0_at_0_names_the_launch_that_it_cancels_and_a_paste_keeps_it(sandbox, browser, page):
    node = await node_with(sandbox, shop(0, schedule={LAUNCH: 100}))
    browser.open(node.url)
    with program_at(node) as program:
        await page.press("#paste-flag")
        copied = {"copied_flag": SALE, "document": {"shop": {"sale": on_for(users={"qa": True})}}, "settings": []}
        browser.driver.execute_cdp_cmd("Input.insertText", {"text": json.dumps(copied)})
        await says(page, "#change-diff", rf"also the user qa\nuntil \w+ {LAUNCH_IN_BERLIN}\t0%\t0%\nthen\t100%\t100%")
        await page.confirm()
        await gets(program, True, user="qa")
        await page.shows(row(SALE, ".future"), LAUNCH_IN_BERLIN)
        assert await schedule_of(node) == {LAUNCH: 100}

        browser.open(f"{node.url}/?key={SALE}")
        await page.press("#percent-steps :first-child")
        await says(page, "#change-diff", rf"cancels the raise to 100% that is scheduled for \w+ {LAUNCH_IN_BERLIN}")
        assert "stays as it is" not in browser.text("change")
        await page.confirm()
        await page.lacks(row(SALE, ".steps p"))
        assert await schedule_of(node) == {}
        await gets(program, False)


@pytest_twisted.ensureDeferred
async def test_turn_on_says_who_gets_the_flag_and_that_its_launch_stays(sandbox, browser, page):
    node = await node_with(sandbox, shop(99, schedule={LAUNCH: 100}))
    await patch(node, {"shop": {"sale": False}}, "author=bob&message=INC-412")
    browser.open(f"{node.url}/?key={SALE}")
    with program_at(node) as program:
        await page.press(switch(SALE))
        await says(page, "#change-diff", rf"until \w+ {LAUNCH_IN_BERLIN}\toff\t99%\nthen\toff\t100%")
        await page.confirm()
        await gets(program, True)
        assert await schedule_of(node) == {LAUNCH: 100}


@pytest.mark.slow
@pytest_twisted.ensureDeferred
async def test_an_open_dialog_refreshes_its_times(sandbox, browser, page):
    node = await node_with(sandbox, shop(100))
    browser.open(node.url)
    await page.press(switch(SALE))
    page.choose("#change-for", "Other…")
    page.choose("#change-unit", "seconds")
    page.fill("#change-count", str(int(3657 - time.time() % 60)))  # ends 3 seconds before a full minute
    await page.shows("#change-diff .forecast")
    first = page.get("#change-diff .forecast", "innerText")
    has_changed = "document.querySelector('#change-diff .forecast').innerText !== arguments[0]"
    await page.until(has_changed, first, within_s=70)


@pytest_twisted.ensureDeferred
async def test_a_phone_keeps_a_warning_in_view_with_the_button(sandbox, browser, page):
    steps = {f"{YEAR}-03-{day}T09:00Z": 0 if day % 2 else 100 for day in range(10, 22)}
    node = await node_with(sandbox, shop(10, schedule=steps))
    browser.open(f"{node.url}/?key={SALE}", 390, touch=True)
    await page.press("#percent-steps :first-child")
    await page.shows("#change-diff .news", "This cancels the raise")
    browser.script("document.getElementById('change').style.maxHeight = '20rem'")  # as above a keyboard
    assert browser.script(SCROLLS_THAT_HIDE_A_WARNING) == []


@pytest_twisted.ensureDeferred
async def test_a_phone_shows_the_whole_forecast_of_a_rule_and_its_warning(sandbox, browser, page):
    steps = {f"{YEAR}-03-{day}T09:00Z": 0 if day % 2 else 100 for day in range(10, 14)}
    node = await node_with(sandbox, shop(10, schedule=steps))
    browser.open(f"{node.url}/?key={SALE}", 390, touch=True)
    await page.press("#rules-add")
    await page.enter_rule(("email", "ends with", "corp.example"))
    await page.shows("#change-diff .news", "For that domain only, write @corp.example")
    assert page.get("#change-diff", "scrollHeight") == page.get("#change-diff", "clientHeight")
    assert browser.script(SCROLLS_THAT_HIDE_A_WARNING) == []
    page.check_accessibility("the form")


@pytest_twisted.ensureDeferred
async def test_a_description_and_an_owner_share_one_table(sandbox, browser, page):
    node = await node_with(sandbox, shop(10, owner="bob"))
    browser.open(f"{node.url}/?key={SALE}")
    await page.shows("#flag-description")
    page.fill("#flag-description", "Spring")
    page.fill("#flag-owner", "pam")
    await page.press("#labels-go")
    await says(page, "#change-diff", r"^What\tNow\tAfter\nDescription\tnone\tSpring\nOwner\tbob\tpam$")


@pytest_twisted.ensureDeferred
async def test_an_undo_names_the_other_parts_of_a_flag_in_words(sandbox, browser, page):
    node = await node_with(sandbox, {"shop": {"sale": on_for(percent=10), "nav": True}})
    await patch(node, {"shop": {"nav": False, "sale": {"enabled": False, "enabled_for": {"percent": 50}}}})
    browser.open(f"{node.url}/?key=.shop.nav")
    await page.press("#audit-entries > li > button")
    await page.shows("#undo-note", "also reverts the switch of shop.sale and the users of shop.sale,")


@pytest_twisted.ensureDeferred
async def test_extend_counts_from_a_kill_that_the_page_has_not_seen(sandbox, browser, page):
    node = await node_with(sandbox, shop(100))
    await switch_for(node, False, 600, "team")
    browser.open(node.url)
    await page.press("#temporary [aria-label^='Extend']")
    page.choose("#change-for", "15 minutes")
    await page.shows("#change-go:not([aria-disabled])")
    await says(page, "#change-diff", r"until WHEN\t100%\toff\nthen")
    browser.script(KILL_AND_CONFIRM)
    await page.lacks("#change")
    [kill] = (await node.call("GET", "/v1/status")).json()["temporary"]
    assert kill["for_s"] == pytest.approx(4 * 3600 + 900, abs=10)


@pytest_twisted.ensureDeferred
async def test_a_flag_in_flagds_format_has_one_banner_and_it_reverts_all(sandbox, browser, page):
    geo = {"state": "DISABLED", "variants": {"on": True, "off": False}, "defaultVariant": "off"}
    node = await node_with(sandbox, {"shop": {"sale": geo}})
    await switch_for(node, True, 600, "ann")
    browser.open(node.url)
    with program_at(node) as program:
        await gets(program, True)
        await page.shows("#temporary", "set by ann")
        assert len(page.each("#temporary li", "tagName")) == 1
        await page.press("#temporary [aria-label^='Turn off again']")
        await page.confirm()
        await page.lacks("#temporary")

        async def has_reverted():
            return program.value["shop"]["sale"] == geo

        await eventually(has_reverted, 5, "the program has the flag as it was")


@pytest_twisted.ensureDeferred
async def test_a_step_moves_from_its_own_time(sandbox, browser, page):
    node = await node_with(sandbox, shop(0, schedule={LAUNCH: 100}))
    browser.open(f"{node.url}/?key={SALE}")
    with program_at(node) as program:
        await page.press(row(SALE, "[aria-label^='Move']"))
        assert page.get("#change-from", "value") == f"{YEAR}-01-12T09:00"
        page.set_zone("Asia/Kolkata")
        at = await page.schedule_soon()
        await gets(program, True, within_s=at - time.time() + 5)
        assert time.time() >= at
        assert await schedule_of(node) == {}


@pytest.mark.parametrize("is_rule_first", [True, False])
@pytest_twisted.ensureDeferred
async def test_a_segment_s_rule_that_keeps_out_all_users_of_a_program_is_a_warning(
    sandbox, browser, page, is_rule_first
):
    document = shop(100) if is_rule_first else shop(100, disabled_for={"segments": {"beta": True}})
    beta = {"rules": {"tier": {"tier": "beta"}}} if is_rule_first else {"users": {"qa": True}}
    node = await node_with(sandbox, document | {"segments": {"beta": beta}})
    with program_at(node) as program:
        await gets(program, True)

        async def has_reported():
            return "orders" in (await node.call("GET", f"/v1/page/usage?key={SALE}")).text

        await eventually(has_reported, 30, "the program has reported its check")
        if is_rule_first:
            browser.open(f"{node.url}/?key={SALE}")
            await page.press("#key-edit")
            kept_out = on_for(percent=100) | {"disabled_for": {"segments": ["beta"]}}
            page.fill("#change-text", json.dumps(kept_out))
        else:
            browser.open(f"{node.url}/?key=.segments.beta")
            await page.press("#rules-add")
            await page.enter_rule(("tier", "is", "beta"))
            await page.shows("#change-fields", "a flag that keeps this segment out keeps them out too")
        await page.shows("#change-diff", "also keeps out everyone without tier")
        await page.shows("#change-diff .news", "So .shop.sale keeps out all its users")
        await page.shows("#change-go", "anyway")
        await page.confirm()
        await gets(program, False)
    browser.open(f"{node.url}/?key={SALE}")
    await page.shows("#check-user")
    page.fill("#check-user", "ann")
    await page.shows("#check-result", "tier is missing")


@pytest_twisted.ensureDeferred
async def test_the_list_and_the_history_find_reasons_and_authors(sandbox, browser, page):
    node = await node_with(sandbox, {"shop": {"sale": True, "nav": True}})
    await patch(node, {"shop": {"sale": False}}, "author=bob&message=INC-412")
    await patch(node, {"shop": {"nav": False}}, "author=ann")
    for words in ("inc-412", "bob"):
        browser.open(node.url)
        await page.lists(SALE, ".shop.nav")
        page.fill("#search", words)
        await page.lists(SALE)
        browser.open(f"{node.url}/?view=history&q={words}")
        await page.shows("#audit-entries", "INC-412")
        assert len(page.each("#audit-entries > li", "tagName")) == 1


@pytest_twisted.ensureDeferred
async def test_a_dialog_says_that_its_kill_has_ended(sandbox, browser, page):
    page.expects_errors = True
    node = await node_with(sandbox, shop(100))
    await switch_for(node, False, 600, "bob")
    browser.open(node.url)
    with program_at(node) as program:
        await page.press("#temporary [aria-label^='Extend']")
        await page.shows("#change-go:not([aria-disabled])")
        [kill] = (await node.call("GET", "/v1/status")).json()["temporary"]
        await node.call("POST", "/v1/page/end", json={"path": kill["path"], "timer": kill["timer"]})
        await gets(program, True)
        await page.shows("#change-problem", "has expired, or someone has ended it. Now .shop.sale is on for everyone")


@pytest_twisted.ensureDeferred
async def test_a_dialog_says_that_its_token_was_revoked(sandbox, browser, page):
    page.expects_errors = True
    node = await secured(sandbox, f"write {ADMIN} ann")
    browser.open(node.url)
    await page.sign_in(await issue(node, "storefront", write=[".shop"]))
    with program_at(node, ADMIN) as program:
        await page.press(switch(".shop.checkout"))
        await page.shows("#change-go:not([aria-disabled])")
        await node.call("DELETE", "/v1/tokens/storefront", headers=AS_ADMIN)
        await page.shows("#change-obstacle", "was revoked")
        assert not browser.usable("change-go")
        await gets(program, True, name="shop.checkout")


@pytest_twisted.ensureDeferred
async def test_a_phone_shows_the_history_above_the_fold_and_an_import_by_its_groups(sandbox, browser, page):
    flags = {f"f{number}": True for number in range(84)}
    node = await node_with(sandbox, {"first": 1})
    await patch(node, dict.fromkeys("abcdef", flags))
    for number in range(4):
        await patch(node, {"a": {f"f{number}": False}}, "for=600")
    browser.open(f"{node.url}/?view=history", 390, touch=True)
    await page.shows("#routine-count", "4 temporary changes")
    await page.shows("#audit-entries", "A large change of a, b and 4 more")
    assert browser.script("return document.querySelector('#audit-entries li').getBoundingClientRect().top") < 500
