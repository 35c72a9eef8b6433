"""`watch(cache_dir=...)`: a process that starts without a node reads the last state."""

import os
import stat
import tempfile
import time
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

import onevalue
from onevalue.client.cache_file import CURRENT_FOR_S, CacheFile
from onevalue.client.held_state import Held
from onevalue.client.responses import reading_of
from tests.support.command_process import NOBODY
from tests.support.scripted_node import STREAM_HEAD, event, scripted_node, state_json


def held(generation, value, time_s=1.0):
    return Held(reading_of({**state_json(generation, value), "time": time_s}), {"@a": generation})


class CacheTests(SynchronousTestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory())) / "cache"

    def file(self, url=NOBODY):
        return CacheFile(self.directory, onevalue.Nodes([url]).urls)

    def watch(self, url):
        watched = onevalue.Nodes([url]).watch(cache_dir=self.directory)
        self.addCleanup(watched.stop)
        return watched

    def test_the_first_state_is_saved_privately_before_the_first_read_returns(self):
        def script(link, _request):
            link.sendall(STREAM_HEAD + event(4, {"checkout": False}))

        with scripted_node(script) as node:
            watched = self.watch(node.url)
            assert watched.value == {"checkout": False}
            watched.stop()
            assert self.file(node.url).load().held.reading.value == {"checkout": False}
            assert stat.S_IMODE(self.file(node.url).path.stat().st_mode) == 0o600

    def test_a_new_process_reads_the_file_during_an_outage(self):
        self.file().save(held(4, {"checkout": False}), "n1")
        assert not self.watch(NOBODY).enabled("checkout", default=True)

    def test_the_cursor_is_presented_only_while_the_file_is_current(self):
        file = self.file()
        file.save(held(4, 1), "n1")
        assert file.load().held.cursor == {"@a": 4}
        long_ago = time.time() - CURRENT_FOR_S - 60
        os.utime(file.path, (long_ago, long_ago))
        assert (file.load().held.cursor, file.load().held.is_outdated) == ({}, True)
        file.save(held(4, 1), "n1")
        assert not file.load().held.is_outdated

    def test_a_lagging_worker_does_not_replace_a_newer_file(self):
        self.file().save(held(5, "new", 2.0), "n1")
        self.file().save(held(4, "old", 1.0), "n1")
        assert self.file().load().held.reading.value == "new"
        self.file().save(held(1, "rebuilt", 3.0), "n1")
        assert self.file().load().held.reading.value == "rebuilt"

    def test_a_damaged_file_is_ignored(self):
        file = self.file()
        file.save(held(4, "killed"), "n1")
        whole = file.path.read_bytes()
        for damaged in (b"", whole[:-9], b"[]", whole.replace(b"killed", b"kilted")):
            file.path.write_bytes(damaged)
            assert file.load() is None

    def test_a_file_is_used_only_for_its_urls(self):
        self.file("http://a:1").save(held(4, 1), "n1")
        assert self.file("http://b:1").load() is None
        assert self.file("http://a:1/").load() is not None
