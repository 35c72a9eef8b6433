"""What a watch reports to an asyncio program that starts during an outage, or that has an async observer."""

import asyncio
import os
from unittest import mock

from twisted.internet.defer import execute

from onevalue import UnreachableError, aio
from tests.support.client.blocking_client import BlockingClientTestCase, stream_of, wait_until
from tools.loopback import refusing_port


class AdviceTests(BlockingClientTestCase):
    def test_the_error_of_an_outage_suggests_a_default(self):
        with mock.patch.dict(os.environ, ONEVALUE_URL=f"127.0.0.1:{refusing_port()}"):
            failure = self.failureResultOf(execute(asyncio.run, aio.watch()), UnreachableError)
        assert "default={}" in str(failure.value)

    def test_a_flag_that_the_default_lacks_is_not_reported_as_missing(self):
        flags = self.watch(f"127.0.0.1:{refusing_port()}", default={})
        assert flags.enabled("checkout", default=True)
        assert "is unknown, because no node" in self.take_log()[-1]

    def test_an_async_observer_gets_an_error_with_the_loop_to_write(self):
        async def observer(_reading):
            pass

        with self.assertLogs("onevalue", "ERROR") as logs:
            self.watch(self.member(stream_of(1, {})).url).observe(observer)
            wait_until(lambda: logs.output)
        assert "async for reading in flags" in logs.output[0]
