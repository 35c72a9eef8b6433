"""`watch(cache_dir=...)`: a process that starts without a node reads the last state."""

import os
import shutil
import stat
import tempfile
import time
from pathlib import Path
from unittest import mock

import onevalue
from onevalue.client.blocking import cache_saver, updater
from onevalue.client.blocking.cache_file import ABANDONED_AFTER_S, CURRENT_FOR_S, CacheFile
from onevalue.client.responses import reading_of
from onevalue.client.streams.held_state import Held
from tests.lab.command_process import NOBODY
from tests.support.client.blocking_client import FROZEN, PATIENCE_S, BlockingClientTestCase, stream_of, wait_until
from tests.support.client.scripted_node import STREAM_HEAD, event, scripted_node, state_json
from tests.support.skips import skip_if_missing

FIXTURES = Path(__file__).parents[3] / "data" / "caches"


def held(generation, value, time_s=1.0):
    return Held(reading_of({**state_json(generation, value), "time": time_s}), {"@a": generation})


def make_older(path, age_s):
    then = time.time() - age_s
    os.utime(path, (then, then))


class CacheTests(BlockingClientTestCase):
    def setUp(self):
        super().setUp()
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory())) / "cache"

    def file(self, url=NOBODY):
        return CacheFile(self.directory, onevalue.Nodes([url]).urls)

    def watch(self, url):
        watched = super().watch(url, cache_dir=self.directory)
        self.addCleanup(cache_saver._flush_all)  # before the directory is removed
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
        self.file().save(held(4, {"checkout": False}))
        assert not self.watch(NOBODY).enabled("checkout", default=True)

    def test_the_file_of_each_release_opens(self):
        """A real watch of that release saved it, while `.shop.checkout` had an override. Never regenerate them."""
        fixtures = [*FIXTURES.glob("*/watch-*.json")]
        assert fixtures
        self.directory.mkdir()
        for fixture in fixtures:
            shutil.copyfile(fixture, self.directory / fixture.name).chmod(0o600)
            saved = self.file("http://127.0.21.1:8080").load().held
            assert saved.reading.value == {"shop": {"checkout": False, "banner": "Grüße"}}
            assert saved.cursor
            assert saved.cluster_name == "prod"

    def test_a_file_is_outdated_until_a_process_confirms_it(self):
        file = self.file()
        file.save(held(4, 1))
        assert not file.load().held.is_outdated
        make_older(file.path, CURRENT_FOR_S + 60)
        assert file.load().held.is_outdated
        file.save(held(4, 1))
        assert not file.load().held.is_outdated

    def test_a_lagging_worker_does_not_replace_a_newer_file(self):
        self.file().save(held(5, "new", 2.0))
        self.file().save(held(4, "old", 1.0))
        assert self.file().load().held.reading.value == "new"
        self.file().save(held(1, "rebuilt", 3.0))
        assert self.file().load().held.reading.value == "rebuilt"

    def test_a_worker_with_lost_writes_does_not_replace_the_file_of_a_newer_process(self):
        self.file().save(held(4, "restored"))
        self.file().save(held(5, "lost", 2.0), current_at=time.time() - CURRENT_FOR_S)
        assert self.file().load().held.reading.value == "restored"

    def test_root_leaves_the_file_of_a_service_alone(self):
        skip_if_missing(None if os.geteuid() == 0 else "run as root")
        file = self.file()
        file.save(held(4, 1))
        os.chown(file.path, 65534, 65534)
        self.file().save(held(5, 2))
        assert file.path.stat().st_uid == 65534
        [warning] = self.take_log()
        assert "belongs to user 65534" in warning

    def test_a_damaged_file_is_ignored(self):
        file = self.file()
        file.save(held(4, "killed"))
        whole = file.path.read_bytes()
        for damaged in (b"", whole[:-9], b"[]", whole.replace(b"killed", b"kilted")):
            file.path.write_bytes(damaged)
            assert file.load() is None

    def test_a_file_is_used_only_for_its_urls(self):
        self.file("http://a:1").save(held(4, 1))
        assert self.file("http://b:1").load() is None
        assert self.file("http://a:1/").load() is not None

    def test_a_frozen_member_delays_the_first_read_only_briefly(self):
        self.patch(updater, "CACHED_WAIT_MAX_S", 0.05)
        frozen = self.member(FROZEN)
        self.file(frozen.url).save(held(4, "cached"))
        watched = self.watch(frozen.url)
        assert (watched.value, watched.staleness_s) == ("cached", float("inf"))
        [warning] = self.take_log()
        assert str(self.file(frozen.url).path) in warning
        assert f"{frozen.url}: no response yet" in warning

    def test_the_file_is_used_until_a_node_has_a_written_value(self):
        empty = self.member(stream_of(0, {}))
        self.file(empty.url).save(held(4, "cached"))
        watched = self.watch(empty.url)
        assert watched.value == "cached"
        assert "only its initial value" in self.logged.get(timeout=PATIENCE_S)
        empty.send(event(5, "written"))
        wait_until(lambda: watched.value == "written")

    def test_observers_get_a_cached_state_that_a_node_confirms(self):
        member = self.member(stream_of(4, "same"))
        self.file(member.url).save(held(4, "same"))
        seen = []
        self.watch(member.url).observe(lambda reading: seen.append(reading.value))
        wait_until(lambda: seen == ["same"])
        assert self.take_log() == []

    def test_an_exiting_process_saves_its_last_state(self):
        self.patch(cache_saver, "FLUSH_TIME_MAX_S", PATIENCE_S)
        member = self.member(stream_of(4, "first"))
        watched = self.watch(member.url)
        assert watched.value == "first"
        member.send(event(5, "last"))
        wait_until(lambda: watched.value == "last")
        member.send(event(6, "last"))  # once this is read, the save of generation 5 is queued
        wait_until(lambda: watched.reading.generation == 6)
        cache_saver._flush_all()
        assert self.file(member.url).load().held.reading.value == "last"

    def test_a_file_that_no_process_keeps_current_is_replaced(self):
        self.file().save(held(5, "abandoned", 2.0))
        make_older(self.file().path, CURRENT_FOR_S)
        self.file().save(held(4, "current", 1.0))
        assert self.file().load().held.reading.value == "current"

    def test_an_unusable_directory_is_logged_once_for_reading_and_once_for_writing(self):
        self.directory.write_text("not a directory")
        file = self.file()
        assert file.load() is None
        file.save(held(4, 1))
        file.save(held(5, 2))
        assert [message.partition(" the cache file ")[0] for message in self.take_log()] == ["ignoring", "cannot write"]

    def test_a_file_that_cannot_be_trusted_is_ignored_with_the_reason(self):
        file = self.file()
        other = self.file("http://a:1")
        other.save(held(4, 1))
        with mock.patch("onevalue.client.blocking.cache_file.FORMAT", 2):
            file.save(held(4, 1))
        self.check_ignored(file, "another release")
        other.path.replace(file.path)
        self.check_ignored(file, "other URLs (http://a:1)")
        file.path.chmod(0o666)
        self.check_ignored(file, "another user")
        file.path.unlink()
        os.mkfifo(file.path)
        self.check_ignored(file, "not a regular file")

    def check_ignored(self, file, reason):
        assert file.load() is None
        [warning] = self.take_log()
        assert reason in warning

    def test_only_old_temporary_files_are_removed(self):
        file = self.file()
        self.directory.mkdir()
        abandoned = self.directory / f".{file.path.name}.abandoned.tmp"
        in_use = self.directory / f".{file.path.name}.in-use.tmp"
        abandoned.touch()
        in_use.touch()
        make_older(abandoned, ABANDONED_AFTER_S + 60)
        file.save(held(4, 1))
        assert set(self.directory.iterdir()) == {file.path, in_use}
