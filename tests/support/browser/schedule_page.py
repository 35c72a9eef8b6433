"""A page object for scheduling steps, in a time zone that the nodes do not have."""

import time
from datetime import datetime, timedelta, timezone

from tests.support.browser.rules_page import RulesPage

INDIA = timezone(timedelta(hours=5, minutes=30))
LEADS_S = (4, 15, 60)  # A busy machine may miss the first.
CLEAR_PROBLEM = "document.getElementById('change-problem').textContent = ''"
SET_DATE = """
    const field = document.getElementById("change-from");
    field.value = arguments[0];
    field.dispatchEvent(new Event("input"));
"""


class SchedulePage(RulesPage):
    def set_zone(self, name):
        self.browser.driver.execute_cdp_cmd("Emulation.setTimezoneOverride", {"timezoneId": name})

    def enter_start(self, local_time):
        """The keys that a date field takes depend on the browser's language."""
        self.choose("#change-when", "From…")
        self.browser.script(SET_DATE, local_time)

    async def schedule_soon(self):
        """Confirm the open dialog for a few seconds from now, in India. Return that time."""
        for lead_s in LEADS_S:
            self.browser.script(CLEAR_PROBLEM)  # the refusal of an earlier time stays until the next preview arrives
            at = int(time.time()) + lead_s
            self.enter_start(f"{datetime.fromtimestamp(at, INDIA):%Y-%m-%dT%H:%M:%S}")
            has_passed = "document.getElementById('change-problem').innerText.includes('has passed')"
            await self.until(f"{has_passed} || document.querySelector('#change-go:not([aria-disabled])')")
            self.browser.script("document.getElementById('change-go').click()")
            await self.until(f"{has_passed} || !document.getElementById('change').open")
            if not self.browser.shown("change"):
                return at
        raise AssertionError(self.browser.text("change-problem"))

    def history(self):
        return self.each("#audit-entries li p:not(.muted)", "textContent")
