"""An experiment by organization, from its creation on a phone to its exposures in a program, and its parent's kill."""

import pytest_twisted

import onevalue
from tests.support.browser.actions import NEEDS_BROWSER
from tests.support.browser.rules_page import RulesPage, node_with
from tests.support.browser.switchboard import row, switch
from tests.support.waiting import eventually

pytestmark = NEEDS_BROWSER

SHOP = {"shop": {"cart": True, "rps": 5}, "search": {"new": True}}
BUTTON = ".shop.button"
VALUES = {"control": 10, "green": 100}
ORGS = [f"org-{number}" for number in range(20)]


async def create_experiment(page):
    await page.press("#add-flag")
    page.choose("#new-group", "shop")
    page.fill("#new-name", "button")
    await page.press("#new-who [value=everyone]")
    await page.confirm("shop.button")
    await page.shows("#flag-state", "everyone")
    page.unfold("#split-form")
    for _ in VALUES:
        await page.press("#split-add")
    page.fill("#split-by", "org")
    page.choose("#split-type", "A number")
    page.fill("#split-off", "1")
    for position, (name, value) in enumerate(VALUES.items(), 1):
        page.fill(f"#split-rows > :nth-child({position}) [name=variant]", name)
        page.fill(f"#split-rows > :nth-child({position}) [name=value]", str(value))
    page.check_accessibility("the form for variants")
    await page.press("#split-go")
    await page.confirm("(chosen by org); values: 10 for control, 100 for green, 1 for off")
    await page.shows("#usage-code", 'flags.get("shop.button.variant", default, user=user_id, org=org)')
    page.choose("#usage-language", "Node.js")
    await page.shows("#usage-code", 'getNumberValue("shop.button.variant", fallback')


async def pin_tester(page):
    page.unfold("#pins")
    page.choose("#pins-variant", "green")
    page.fill("#pins-name", "qa1, qa2")
    await page.press("#pins-add")
    await page.confirm("always green for the users qa1, qa2")
    await page.press("[aria-label='Unpin qa2']")
    await page.confirm('no longer pins green for "qa2"')
    page.fill("#check-user", "qa1")
    await page.shows("#check-result", "Gets the variant green")
    await page.shows("#check-result", "pinned to it, so they are not a participant. Their value is 100.")


async def add_parent(page):
    page.unfold("#parents")
    await page.press("#parents-add")
    await page.until("document.querySelector('#possible-parents option')")
    assert page.each("#possible-parents option", "value") == ["shop.cart"]
    page.fill("#parent-name", "shop.cart")
    await page.shows("#change-diff", "only with shop.cart")
    page.check_accessibility("the dialog for a parent")
    await page.confirm()
    await page.shows("#parent-list", "shop.cart")
    page.check_accessibility("a child")
    for words in ("Added the parent shop.cart", "Pinned the users qa1, qa2 to green", "chose variants by org"):
        await page.shows("#audit-entries", words)


async def kill_parent(page):
    await page.press("#parent-list a")
    await page.shows("#child-list", "shop.button")
    await page.press(switch(".shop.cart"))
    page.choose("#change-for", "1 hour")
    await page.shows("#change-diff:not(.outdated) .forecast")
    await page.confirm("shop.button: turns off, because shop.cart is off")
    await page.press("#crumbs a")
    await page.shows(row(BUTTON, ".reach"), "Off, because shop.cart is off")
    await page.shows(row(BUTTON, ".badge"), "turns on in")
    assert page.get(row(BUTTON), "dataset")["on"] == "false"
    await page.shows("#switches-section", "1 on, 2 off")
    page.check_accessibility("the list")
    await page.press(row(BUTTON, ".name"))
    await page.press("#parent-list button")
    await page.shows("#change-diff .warnings", "launches shop.button, although shop.cart is off")
    await page.shows("#change-go", "Remove anyway")
    page.check_accessibility("the dialog that removes a parent")


async def run_experiment(page, program):
    exposures = []
    program.on_variant(exposures.append)

    def value_for(user, org):
        return program.get("shop.button.variant", 0, user=user, org=org)

    await create_experiment(page)
    await pin_tester(page)
    await add_parent(page)

    async def has_parent():
        return "disabled_for" in program.value["shop"].get("button", {})

    await eventually(has_parent, 5, "the program has the whole experiment")
    assert {value_for("qa1", org) for org in ORGS} == {VALUES["green"]}
    assert exposures == []
    values = [value_for("ann", org) for org in ORGS]
    assert set(values) == set(VALUES.values())
    assert [VALUES[exposure.variant] for exposure in exposures] == values
    assert [value_for("bob", org) for org in ORGS] == values

    await kill_parent(page)

    async def is_killed():
        return value_for("qa1", ORGS[0]) == 1

    await eventually(is_killed, 5, "the kill reaches the program")
    exposures.clear()
    assert {value_for("ann", org) for org in ORGS} == {1}
    assert exposures == []


@pytest_twisted.ensureDeferred
async def test_an_experiment_is_created_read_and_killed_through_its_parent(sandbox, browser, request):
    node = await node_with(sandbox, SHOP)
    program = onevalue.Nodes([node.url]).watch(name="orders", cache_dir=False)
    request.addfinalizer(program.stop)
    page = RulesPage(browser)
    page.is_phone = True
    browser.open(node.url, 390, touch=True)
    await run_experiment(page, program)
    assert browser.console_errors() == []
