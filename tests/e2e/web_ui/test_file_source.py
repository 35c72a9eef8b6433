"""The page of a node that serves a file (`onevalue run --from`)."""

from contextlib import closing

import pytest_twisted

from tests.lab.nodes import ONEVALUE_RUN
from tests.lab.processes import Process, environment
from tests.support.browser.actions import NEEDS_BROWSER
from tests.support.browser.switchboard import Switchboard, switch
from tests.support.waiting import until
from tools.loopback import reserve_address

pytestmark = NEEDS_BROWSER


@pytest_twisted.ensureDeferred
async def test_the_page_is_read_only_and_offers_no_second_node(tmp_path, browser):
    (tmp_path / "flags.yaml").write_text("shop: {checkout: true}")
    host = reserve_address()
    command = [*ONEVALUE_RUN, "--from", "flags.yaml", "--http", f"{host}:8080", "--flagd", host]
    with closing(Process("file", command, environment(tmp_path), tmp_path)) as node:
        until(lambda: "Open http" in node.output, 60, "the node listens")
        page = Switchboard(browser)
        browser.open(f"http://{host}:8080")
        await page.shows("#why-not", "read-only", within_s=20)
        await page.shows(switch(".shop.checkout"))
        assert page.is_locked(switch(".shop.checkout"))
        assert page.is_locked("#add-flag")
        assert page.get("#next-host", "hidden")
