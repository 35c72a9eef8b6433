"""A page object for the forms of a flag."""

from tests.support.browser.actions import SMALL_TARGETS, violations
from tests.support.browser.switchboard import Switchboard, row


class RulesPage(Switchboard):
    is_phone = False

    async def press(self, selector):
        """Scroll first, since a dialog's buttons cover the bottom of a phone's screen."""
        await self.shows(selector)
        self.browser.script("document.querySelector(arguments[0]).scrollIntoView({block: 'center'})", selector)
        await self.click(selector)

    async def visit(self, path):
        await self.press("#crumbs a")
        await self.press(row(path, ".name"))

    async def enter_rule(self, *conditions, form="#change-fields", percent="", by=""):
        await self.shows(f"{form} .rule-fields")
        for number, (attribute, operator, values) in enumerate(conditions):
            if number:
                # The preview of the last condition moves the button, so a click must not race with it.
                await self.shows("#change-diff .comparison", conditions[number - 1][2])
                await self.shows("#change-go:not([aria-disabled])")
                await self.press(f"{form} [name=add-condition]")
            last = f"{form} .condition:last-child"
            self.fill(f"{last} [name=attribute]", attribute)
            if operator != "is":
                self.choose(f"{last} [name=operator]", operator)
            self.fill(f"{last} [name=values]", values)
        for name, text in (("percent", percent), ("percent-by", by)):
            if text:
                self.fill(f"{form} [name={name}]", text)

    async def add_rule(self, outcome, *conditions, button="#rules-add", **share):
        await self.press(button)
        await self.enter_rule(*conditions, **share)
        await self.confirm(outcome)
        await self.shows("#flag-state", outcome)

    def each(self, selector, name):
        script = "return [...document.querySelectorAll(arguments[0])].map((found) => found[arguments[1]])"
        return self.browser.script(script, selector, name)

    def check_accessibility(self, what):
        assert violations(self.browser) == [], what
        assert self.browser.overflow() == 0, what
        if self.is_phone:
            assert self.browser.script(SMALL_TARGETS) == [], what


async def node_with(sandbox, document):
    node = await sandbox.node("n1").start()
    assert (await node.call("PUT", "/v1/value", json=document)).status == 200
    return node
