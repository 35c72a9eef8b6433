"""A product manager's jobs, with a team's token, among 400 flags, while the on-call writes at another node."""

from datetime import datetime, timedelta
from zoneinfo import ZoneInfo

import pytest
import pytest_twisted
from selenium.webdriver.common.keys import Keys

from tests.lab.secured_processes import ADMIN, AS_ADMIN, READER, issue, token_file
from tests.support.browser.actions import NEEDS_BROWSER
from tests.support.browser.rules_page import RulesPage
from tests.support.browser.switchboard import row, switch
from tests.support.flags.examples import on_for
from tools.example_flags import flags_of_three_teams

pytestmark = NEEDS_BROWSER

WALLET = ".shop.wallet"
ZONE = "Asia/Kolkata"
ENTER_DATE = """
    const field = document.getElementById("change-date");
    field.value = arguments[0];
    field.dispatchEvent(new Event("input"));
"""


class Cluster:
    """The web UI is at the first node, and the on-call at the last."""

    def __init__(self, nodes, token):
        self.nodes = nodes
        self.token = token

    @classmethod
    async def start(cls, sandbox, name, size, shop):
        tokens = token_file(sandbox, f"write {ADMIN} oncall", f"read {READER}")
        options = ["--cluster-name", name, "--token-file", str(tokens)]
        nodes = []
        for number in range(size):
            nodes.append(await sandbox.node(f"{name}-{number}", join=nodes, options=options).start())
        document = flags_of_three_teams()
        document["shop"] |= shop
        assert (await nodes[0].call("PUT", "/v1/value?ack=all", json=document, headers=AS_ADMIN)).status == 200
        return cls(nodes, await issue(nodes[0], "pam", write=[".shop"]))

    async def write(self, shop, query=""):
        route = f"/v1/value?ack=all&{query}"
        response = await self.nodes[-1].call("PATCH", route, json={"shop": shop}, headers=AS_ADMIN)
        assert response.status == 200, response.text

    async def read(self, route):
        return (await self.nodes[0].call("GET", route, headers=AS_ADMIN)).json()

    async def shop(self):
        return (await self.read("/v1/value.json"))["shop"]

    async def visit(self, browser, query, *, is_phone=False):
        page = RulesPage(browser)
        page.is_phone = is_phone
        browser.open(f"{self.nodes[0].url}/?{query}", 390 if is_phone else 1280, touch=is_phone, calm=True)
        await page.sign_in(self.token)
        await page.shows(".key")
        return page


@pytest.fixture
def browser_in_india(browser):
    browser.driver.execute_cdp_cmd("Emulation.setTimezoneOverride", {"timezoneId": ZONE})
    yield browser
    browser.driver.execute_cdp_cmd("Emulation.setTimezoneOverride", {"timezoneId": ""})


async def copy_and_paste(browser, staging, production, *, is_phone=False):
    page = await staging.visit(browser, f"key={WALLET}")
    await page.press("#key-copy")
    await page.shows("#key-copied", "Copied.")
    page = await production.visit(browser, "q=shop.cart", is_phone=is_phone)
    await page.press("#paste-flag")
    browser.press(Keys.CONTROL + "v")
    await page.shows("#change-heading", "Paste shop.wallet into production?")
    return page


@pytest_twisted.ensureDeferred
async def test_a_flag_is_promoted_without_its_trial_and_without_undoing_a_kill(sandbox, browser):
    wallet = on_for(percent=5, segments=["testers", "vip"])
    segments = {"testers": {"users": ["tess"]}, "vip": {"users": ["dummy"]}}
    vip = {"vip": {"users": ["initech"]}}
    staging = await Cluster.start(sandbox, "staging", 1, {"wallet": wallet, "segments": segments})
    production = await Cluster.start(sandbox, "production", 2, {"cart": True, "segments": vip})
    await staging.write({"wallet": {"enabled_for": {"users": {"acme": True}}}}, "for=1209600")

    page = await copy_and_paste(browser, staging, production, is_phone=True)
    await page.shows("#change-diff", "The segment vip differs")
    await page.shows("#change-go", "Paste and launch")
    page.check_accessibility("the review of a paste")
    await production.write({"cart": False})
    await page.confirm("creates the segment testers")
    await page.shows("#flag-state", "5% of users")
    shop = await production.shop()
    assert shop["wallet"] == wallet
    assert shop["segments"] == segments | vip
    assert shop["cart"] is False

    await staging.write({"wallet": {"enabled_for": {"percent": 50}}})
    page = await copy_and_paste(browser, staging, production)
    for kill in ({"enabled_for": {"percent": 0}}, {"enabled": False}):
        await page.shows("#change-go:not([aria-disabled])", "Paste and launch")
        await production.write({"wallet": kill})
        await page.shows("#change-instead", "Review again")
        assert not browser.usable("change-go")
        await page.press("#change-instead button")
    await page.shows("#change-go", "Paste and keep off")
    await page.confirm("The flag stays off here")
    assert (await production.shop())["wallet"] == {**on_for(percent=50, segments=["testers", "vip"]), "enabled": False}
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_a_phone_turns_a_flag_off_until_monday_morning(sandbox, browser_in_india):
    browser = browser_in_india
    cluster = await Cluster.start(sandbox, "production", 1, {"wallet": on_for(percent=25)})
    now = datetime.now(ZoneInfo(ZONE))
    monday = (now + timedelta(days=14 - now.weekday())).replace(hour=9, minute=0, second=0, microsecond=0)

    page = await cluster.visit(browser, f"key={WALLET}", is_phone=True)
    await page.tap(switch(WALLET))
    page.choose("#change-for", "Until a date…")
    browser.script(ENTER_DATE, "2020-01-06T09:00")  # a phone's date picker is not a part of the page
    await page.shows("#change-obstacle", "in the next 31 days")
    browser.script(ENTER_DATE, f"{monday:%Y-%m-%dT%H:%M}")
    await page.shows("#change-diff .forecast", f"until Mon {monday.day} ")
    page.check_accessibility("a date as the duration")
    await page.confirm("at 09:00\t25%\toff\nthen\t25%\t25%")
    [override] = (await cluster.read("/v1/status"))["temporary"]
    assert 0 <= override["until"] - monday.timestamp() < 60
    await page.shows("#temporary", "at 09:00 (set by pam)")
    await page.shows("#audit-entries", f"until Mon {monday.day} ")

    await page.shows("#temporary", "Keep off")
    await page.press("[aria-label^='Turn on now']")
    await page.shows("#change-go", "Turn on now")
    await page.confirm("off (set by pam)\t25%")
    assert (await cluster.shop())["wallet"]["enabled"] is True
    assert browser.console_errors() == []


@pytest_twisted.ensureDeferred
async def test_a_flag_that_is_kept_off_shows_no_end(sandbox, browser):
    cluster = await Cluster.start(sandbox, "production", 1, {"wallet": on_for(percent=25)})
    await cluster.write({"wallet": {"enabled": False}}, "message=INC-7&for=3600")
    page = await cluster.visit(browser, "q=shop.wallet")
    await page.shows(row(WALLET), "turns on in")
    await page.press("[aria-label^='Keep off']")
    await page.confirm("then\t25%\toff")
    await page.lacks("#temporary")
    assert page.get(row(WALLET, ".why"), "textContent").endswith(": INC-7")


@pytest_twisted.ensureDeferred
async def test_the_list_tells_a_flag_at_zero_from_a_killed_flag(sandbox, browser):
    cluster = await Cluster.start(
        sandbox, "production", 1, {"wallet": on_for(percent=0), "wallet_2": on_for(percent=5)}
    )
    page = await cluster.visit(browser, "q=shop.wallet")
    await cluster.write({"wallet_2": {"enabled": False}}, "message=INC-7")
    await page.shows(row(WALLET), "On, but for nobody yet")
    await page.shows(row(".shop.wallet_2"), "Off for everyone")
    await page.shows("#switches-count", "1 on for nobody, 1 off")


@pytest_twisted.ensureDeferred
async def test_a_removed_flag_takes_its_public_name_with_it(sandbox, browser):
    wallet = {**on_for(rules={"de": {"country": "DE"}}), "split": {"light": 1, "dark": 1}}
    cluster = await Cluster.start(sandbox, "production", 1, {"wallet": wallet, "browser_flags": ["wallet"]})
    page = await cluster.visit(browser, f"key={WALLET}")
    await cluster.write({"sale": True, "browser_flags": ["wallet", "sale"]})
    await page.press("#key-remove")
    await page.confirm("stops being public")
    shop = await cluster.shop()
    assert "wallet" not in shop
    assert shop["browser_flags"] == ["sale"]
    await page.shows("#audit-entries .story", "Removed the flag")
    assert page.get("#audit-entries .story", "innerText") == "Removed the flag"
