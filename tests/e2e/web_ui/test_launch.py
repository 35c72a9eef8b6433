"""A product manager launches a feature in Chromium, without typing or reading JSON. A Python client follows."""

import pytest
import pytest_twisted
from selenium.webdriver.common.keys import Keys

import onevalue
from tests.support.browser.actions import NEEDS_BROWSER, SMALL_TARGETS, value_of, violations
from tests.support.browser.rules_page import RulesPage, node_with
from tests.support.browser.switchboard import Switchboard, row, switch
from tests.support.flags.examples import with_rule
from tests.support.flags.old_flags import receive_old_flags
from tests.support.waiting import eventually

pytestmark = NEEDS_BROWSER

FLAG = ".shop.new_menu"
CUSTOMERS = [f"customer-{number}" for number in range(1000)]


class Launch(Switchboard):
    """The page, and a program that evaluates the flag."""

    def __init__(self, browser, program):
        super().__init__(browser)
        self.program = program

    def gets_it(self, user):
        return self.program.enabled("shop.new_menu", user=user, default=False)

    async def program_has(self, customers, **users):
        """Wait until the number of customers who get the flag is in a range, and each named user has a result."""

        async def check():
            assert {user: self.gets_it(user) for user in users} == users
            assert sum(map(self.gets_it, CUSTOMERS)) in customers
            return True

        await eventually(check, 10, f"the program has {customers} and {users}")

    def check_accessibility(self, what):
        """Check a dark phone and a light desktop."""
        self.browser.set_viewport(390, dark=True)
        assert (violations(self.browser), self.browser.overflow()) == ([], 0), what
        assert self.browser.script(SMALL_TARGETS) == [], what
        self.browser.set_viewport(1280, dark=False)
        assert (violations(self.browser), self.browser.overflow()) == ([], 0), what

    def texts(self, selector):
        script = "return [...document.querySelectorAll(arguments[0])].map((found) => found.textContent)"
        return self.browser.script(script, selector)


async def create_a_flag_for_staff(page):
    await page.shows(row(".shop.checkout"))
    await page.click("#add-flag")
    page.fill("#new-name", "new menu")
    page.fill("#new-description", "The new menu")
    page.fill("#new-owner", "pam")
    page.fill("#change-author", "pam")
    await page.click("#new-who [value=segments]")
    await page.click("#new-first-segment")
    page.fill("#new-name", "staff")
    page.fill("#new-users", "ann, bob")
    await page.shows("#change-diff", "The users ann, bob")
    await page.click("#change-go")
    await page.shows("#change-diff", "The segment staff")
    assert page.get("#new-description", "value") == "The new menu"
    assert page.get("#new-owner", "value") == "pam"
    assert page.get("#change-author", "value") == "pam"
    page.check_accessibility("the form for a new flag")
    await page.confirm("shop.new_menu")
    await page.shows("#flag-state", "On: the segment staff.")
    await page.program_has([0], ann=True, bob=True, acme=False)


async def launch_it(page):
    page.fill("#percent", "10%" + Keys.ENTER)
    await page.confirm("On: 10% of users")
    await page.program_has(range(70, 131), ann=True, acme=False)
    await page.until("document.querySelector('#percent').value === '10'")

    page.unfold("#included")
    page.fill("#included-name", "acme")
    await page.click("#included-trial")
    await page.confirm("the user acme")
    await page.program_has(range(70, 131), acme=True)
    await page.shows(row(FLAG, ".badge"), "acme's trial ends in 14 days")
    await page.shows("#temporary", "shop.new_menu: acme's trial ends ")
    await page.shows("#included .badge", "trial")

    await page.click("#percent-steps :last-child")
    await page.confirm("then\t10%\t100%")
    await page.program_has([1000], globex=True)

    page.unfold("#kept-out")
    page.fill("#kept-out-name", "globex" + Keys.ENTER)
    await page.confirm("except the user globex")
    await page.program_has([1000], globex=False, acme=True)


async def turn_it_off_and_read_the_history(page):
    await page.click(switch(FLAG))
    page.fill("#change-reason", "INC-7")
    await page.confirm("The flag will be off")
    await page.program_has([0], ann=False, acme=False)
    page.unfold("#labels")
    page.fill("#flag-description", "The menu with search" + Keys.ENTER)
    page.fill("#change-reason", "Fix a description")
    await page.confirm("The menu with search")
    await page.shows(row(FLAG, ".last"), "Fix a description")
    await page.shows(row(FLAG, ".why"), "Turned off by pam")
    await page.shows(row(FLAG, ".why"), "INC-7")
    await page.shows("#audit-entries", "Set the description")
    assert page.texts("#audit-entries li p:not(.muted)") == [
        "Set the description to “The menu with search”",
        "Turned off",
        "Kept out the user globex",
        "10% → 100%",
        "Added the user acme for 14 days",
        "0% → 10%",
        "Created the flag, added the segment staff",
    ]
    page.check_accessibility("the flag")


async def find_the_old_flags(page):
    await page.click("#crumbs a")
    await page.shows(row(FLAG))
    await page.click("#removable")
    await page.lists(".shop.checkout", ".shop.gift_wrap")  # the others are recent, or only partly on
    page.choose("#sort", "Owner")
    await page.shows("#switches", "No owner")
    assert page.texts("#switches .name") == ["shop.gift_wrap", "shop.checkout"]
    await page.click("[data-state=on]")
    await page.lists(".shop.checkout", ".shop.gift_wrap")
    await page.shows(row(".shop.gift_wrap"), "40 days ago")
    page.check_accessibility("the list")


@pytest.mark.without("key-file")  # the test speaks as another node does
@pytest_twisted.ensureDeferred
async def test_a_feature_is_launched_without_json(sandbox, browser):
    node = await sandbox.node("n1").start()
    await receive_old_flags(node)
    program = onevalue.Nodes([node.url]).watch()
    try:
        page = Launch(browser, program)
        browser.open(node.url)
        await create_a_flag_for_staff(page)
        await launch_it(page)
        await turn_it_off_and_read_the_history(page)
        await find_the_old_flags(page)
    finally:
        program.stop()
    assert browser.console_errors() == []


async def confirm_without_warning(page, outcome, button):
    await page.shows("#change-diff", outcome)
    await page.shows("#change-go:not([aria-disabled])")
    assert page.get("#change-go", "textContent") == button
    assert not any(page.each("#change :is(.news, #change-problem)", "textContent"))
    assert page.get("#change-diff", "textContent").count(outcome) == 1
    await page.confirm()


@pytest_twisted.ensureDeferred
async def test_no_step_of_a_correct_launch_looks_like_a_mistake(sandbox, browser):
    countries = {"wallet": "DE", "invoices": "DE", "misspelt": "de"}
    shop = {name: with_rule(country=country) for name, country in countries.items()}
    shop["segments"] = {"staff": {"users": ["ann"]}}
    node = await node_with(sandbox, {"shop": shop})
    page = RulesPage(browser)
    browser.open(node.url, 390, touch=True, calm=True)
    await page.shows(row(".shop.wallet"))
    await page.press("#add-flag")
    page.fill("#new-name", "new menu")
    await page.press("#new-who [value=segments]")
    await page.press("#new-segments [value=staff]")
    await confirm_without_warning(page, "The segment staff", "Create")

    await page.press("#rules-add")
    await page.enter_rule(("country", "is", "de"))
    await page.shows("#change .spelling", "“DE”")
    await page.enter_rule(("country", "is", "DE"))
    await confirm_without_warning(page, "users with country DE", "Include them all")

    await page.press("#percent-more")
    await page.press("#percent-steps :last-child")
    await confirm_without_warning(page, "On: everyone.", "Save")

    await page.shows("#flag-state", "On: everyone.")
    await page.press("#key-remove")
    await confirm_without_warning(page, "Removed", "Remove")
    assert await value_of(node) == {"shop": shop}
    assert browser.console_errors() == []
