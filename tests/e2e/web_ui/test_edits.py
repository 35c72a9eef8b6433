"""On a phone, each of a product manager's usual edits takes one action, and reaches exactly the users whom it means."""

import pytest_twisted

from onevalue import FixedFlags
from tests.support.browser.actions import NEEDS_BROWSER, value_of
from tests.support.browser.rules_page import RulesPage, node_with
from tests.support.browser.switchboard import row
from tests.support.flags.examples import on_for
from tests.support.flags.population import STAFF, USERS, first_percent, living_in, users_with

pytestmark = NEEDS_BROWSER

SHOP = {
    "nav": on_for(percent=10),
    "wallet": on_for(rules={"markets": {"country": ["DE", "FR"]}, "staff": {"email": {"ends_with": "@shop.example"}}}),
    "upload_mb": 25,
    "big": on_for(plan="pro"),
    "exceptions": {"upload_mb": {"big": 100}},
}
IS_UNCOVERED = """((found) => {
    const { left, top, bottom } = found.getBoundingClientRect();
    return [top + 3, bottom - 3].every((y) => found.contains(document.elementFromPoint(left + 20, y)));
})(document.querySelector(arguments[0]))"""


async def create_a_flag(page):
    await page.press("#add-flag")
    page.fill("#new-name", "sale")
    await page.press("#new-who [value=percent]")
    await page.shows("#change-diff", "10% of users")
    for selector in ("#new-percent", "#change-diff .comparison", "#change-go"):
        await page.until(IS_UNCOVERED, selector)
    page.check_accessibility("new-flag")
    await page.confirm()


async def restrict_a_percentage(page, node):
    await page.visit(".shop.nav")
    await page.press("#percent-restrict")
    await page.enter_rule(("country", "is", "de"))
    await page.shows("#change-fields .spelling", "“DE”")
    await page.shows("#change-diff", "country de")
    page.check_accessibility("restriction")
    await page.enter_rule(("country", "is", "DE"))
    await page.confirm("10% of users with country DE")
    assert users_with(await value_of(node)) == first_percent(10) & living_in("DE")


async def take_a_country_out(page, node):
    await page.visit(".shop.wallet")
    await page.shows("#rules", "staff")
    await page.lacks("#included-name")
    page.check_accessibility("two-rules")
    await page.press("[aria-label='Edit the rule markets']")
    await page.enter_rule(("country", "is not", "FR"))
    await page.shows("#change-diff", "lets in all users with country other than FR")
    await page.shows("#change-go", "Save anyway")
    page.check_accessibility("surprise")
    await page.tap("#change-instead button")
    await page.confirm("narrows the rule markets")
    assert users_with(await value_of(node), "shop.wallet") == living_in("DE") | STAFF


async def publish_it(page, node):
    page.choose("#usage-language", "Node.js")
    await page.shows("#usage-code", 'getBooleanValue("shop.wallet", false, { targetingKey: user.id, country: user.')
    page.choose("#usage-language", "React")
    await page.shows("#usage-code", 'useBooleanFlagValue("shop.wallet", false)')
    await page.shows("#usage-hint", "Until this key is public")
    await page.press("#usage-public")
    await page.confirm("becomes public")
    await page.shows(row(".shop.wallet", ".badge"), "public")
    assert page.get("#usage-public", "checked")
    assert (await value_of(node))["shop"]["browser_flags"] == {"wallet": True}


async def raise_a_pro_customer_s_limit(page, node):
    await page.visit(".shop.upload_mb")
    await page.press("#exceptions-add")
    page.fill("#exception-value", "500")
    page.fill("#exception-users", "u2")
    await page.shows("#change-diff", "500 for the user u2")
    page.check_accessibility("exception")
    await page.confirm()
    flags = FixedFlags(await value_of(node))
    limits = {user: flags.get("shop.upload_mb", user=user, **attributes) for user, attributes in USERS.items()}
    assert USERS["u2"]["plan"] == "pro"
    assert limits == {user: 100 if USERS[user]["plan"] == "pro" else 25 for user in USERS} | {"u2": 500}


async def remove_a_flag(page):
    await page.visit(".shop.wallet")
    await page.press("#key-remove")
    await page.shows("#change-diff", "use the default in their code")
    assert "{" not in page.get("#change-diff", "innerText")
    page.check_accessibility("removal")


@pytest_twisted.ensureDeferred
async def test_usual_edits_on_a_phone(sandbox, browser):
    node = await node_with(sandbox, {"shop": SHOP})
    page = RulesPage(browser)
    page.is_phone = True
    browser.open(node.url, 390, touch=True, calm=True)
    await page.shows(row(".shop.nav"))
    await create_a_flag(page)
    await restrict_a_percentage(page, node)
    await take_a_country_out(page, node)
    await publish_it(page, node)
    await raise_a_pro_customer_s_limit(page, node)
    await remove_a_flag(page)
    assert browser.console_errors() == []
