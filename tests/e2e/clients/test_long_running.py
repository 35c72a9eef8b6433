"""A client must keep updating for as long as it runs. A queue that nothing empties shows only after many documents."""

from contextlib import ExitStack, contextmanager

import pytest
import pytest_twisted

from tests.conformance.programs import PROGRAMS, Driver
from tests.support.waiting import becomes_true

DOCUMENTS = 3000
DELIVERY_TIME_MAX_S = 60

UNPACED = [name for name in PROGRAMS if name != "java"]
"""The node sends Java's provider one document a second, so it would need 50 minutes."""


@contextmanager
def running(name, node):
    environ = {
        "ONEVALUE_URL": node.url,
        "FLAGD_RESOLVER": "in-process",
        "FLAGD_HOST": node.host,
        "FLAGD_PORT": "8015",
    }
    driver = Driver(name, ["shop.sale"], environ, node.directory)
    driver.start()
    try:
        yield driver
    finally:
        driver.stop()


def comes_to_read(program, is_on):
    questions = [{"flag": "shop.sale", "user": "", "attributes": {}}]
    return becomes_true(lambda: program.ask(questions) == str(int(is_on)), DELIVERY_TIME_MAX_S, poll_s=0.005)


@pytest.mark.without("value-file", "value-dir", "flags-file", "audit-file")  # they would only slow each write
@pytest_twisted.ensureDeferred
async def test_each_client_applies_thousands_of_documents(sandbox):
    node = await sandbox.node("n1", keep=False).start()
    with ExitStack() as cleanup:
        programs = [cleanup.enter_context(running(name, node)) for name in UNPACED]
        for number in range(DOCUMENTS):
            is_on = number % 2 == 0
            await node.call("PUT", "/v1/value", json={"shop": {"sale": is_on}})
            for program in programs:
                assert comes_to_read(program, is_on), f"{program.name} did not apply document {number}"
