"""Without any option, a program that restarts in an outage keeps its kills, and nothing else."""

import contextlib
import os
import stat
import tempfile
import time
from pathlib import Path
from queue import Queue
from unittest import mock

import pytest
from openfeature import api
from openfeature.evaluation_context import EvaluationContext
from openfeature.exception import ProviderNotReadyError

import onevalue
from onevalue.client import Client
from onevalue.client.blocking import cache_file, cache_location, cache_saver, updater
from onevalue.client.blocking.cache_location import cache_file_for
from onevalue.client.responses import reading_of
from onevalue.client.streams.held_state import Held
from onevalue.client.twisted.watch_runner import CLOSE_TIME_MAX_S
from onevalue.openfeature import Provider
from tests.lab.command_process import NOBODY
from tests.lab.releases import commit_of, module_of
from tests.support.client.blocking_client import FROZEN, PATIENCE_S, BlockingClientTestCase, stream_of, wait_until
from tests.support.client.scripted_node import Net, event, state_json
from tests.support.skips import skip_if_missing

EVERYONE = {"enabled": True, "enabled_for": {"percent": 100}}
SPLIT = {"blue": 1, "green": 1, "values": {"off": 0, "blue": 1, "green": 2}}
SAVED = {
    "shop": {
        "checkout": False,
        "sale": True,
        "rps": 5,
        "nav": {**EVERYONE, "enabled": False},
        "cart": {**EVERYONE, "disabled_for": {"users": ["bob"]}},
        "chat": {"enabled": True, "enabled_for": {"percent": 0}},
        "pay": {**EVERYONE, "disabled_for": {"$without": ["shop.checkout"]}, "split": SPLIT},
    }
}

RESULTS = [
    # the flag, the user, the program's default, and the result in an outage
    ("shop.checkout", "ann", True, False),
    ("shop.nav", "ann", True, False),
    ("shop.chat", "ann", True, False),
    ("shop.cart", "bob", True, False),
    ("shop.cart", "ann", True, True),
    ("shop.cart", "ann", False, False),
    ("shop.sale", "ann", True, True),
    ("shop.sale", "ann", False, False),  # someone may have killed it since
    ("shop.rps", "ann", True, True),
    ("shop.missing", "ann", True, True),
]


USER = 65534
GROUP = 65533


@contextlib.contextmanager
def as_user():
    os.setegid(GROUP)
    os.seteuid(USER)
    try:
        yield
    finally:
        os.seteuid(0)
        os.setegid(0)


class HomeTestCase(BlockingClientTestCase):
    def setUp(self):
        super().setUp()
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.directory = self.home / ".cache" / "onevalue"
        self.enterContext(mock.patch.dict(os.environ, HOME=str(self.home), ONEVALUE_USAGE="no"))
        for name in ("ONEVALUE_CACHE_DIR", "XDG_CACHE_HOME", "CACHE_DIRECTORY"):
            os.environ.pop(name, None)
        self.addCleanup(cache_saver._flush_all)  # before the home is removed

    def file(self, url=NOBODY, token=None, cache_dir=None):
        return cache_file_for(cache_dir, onevalue.Nodes([url]).urls, token)

    def save(self, url=NOBODY, **options):
        file = self.file(url, **options)
        file.save(Held(reading_of(state_json(4, SAVED))))
        return file

    def check_results(self, enabled):
        for name, user, default, expected in RESULTS:
            assert enabled(name, user, default=default) is expected, (name, user, default)


class OutageTests(HomeTestCase):
    def test_a_watch(self):
        self.save()
        for default in (None, {}):
            watched = self.watch(NOBODY, default=default)
            self.check_results(watched.enabled)
            assert watched.get("shop.checkout", default=True) is False
            assert watched.get("shop.rps", default=100) == 100

    def test_the_provider(self):
        self.save()
        provider = Provider(self.watch(NOBODY))

        def enabled(name, user, default):
            try:
                return provider.resolve_boolean_details(name, default, EvaluationContext(user)).value
            except ProviderNotReadyError:
                return default

        self.check_results(enabled)

    def test_the_first_evaluation_of_a_provider_that_nobody_has_waited_for(self):
        frozen = self.member(FROZEN)
        self.save(frozen.url)
        self.addCleanup(api.clear_providers)
        api.set_provider(Provider(self.watch(frozen.url, timeout_s=0.5)))
        assert api.get_client().get_boolean_value("shop.checkout", default_value=True) is False

    def test_the_log_says_whether_the_file_or_the_default_gave_the_result(self):
        self.save()
        ways = (
            lambda watched, name: watched.enabled(name, default=True),
            lambda watched, name: watched.get(name, default=True),
            lambda watched, name: Provider(watched).resolve_boolean_details(name, default_value=True),
        )
        for check in ways:
            watched = self.watch(NOBODY)
            for name in ("shop.checkout", "shop.sale") * 2:
                with contextlib.suppress(ProviderNotReadyError):
                    check(watched, name)
            kept, defaulted = self.take_log()
            assert kept.startswith("keeping flag 'shop.checkout' off, as in the cache file: http://")
            assert defaulted.startswith("using the default of flag 'shop.sale'")

    def test_a_default_document(self):
        self.save()
        watched = self.watch(NOBODY, default={"shop": {"checkout": True, "sale": False, "rps": 1, "nav": EVERYONE}})
        assert not watched.enabled("shop.checkout")
        assert not watched.enabled("shop.nav", "ann")
        assert watched.value["shop"] == {"checkout": False, "sale": False, "rps": 1, "nav": SAVED["shop"]["nav"]}

    def test_a_default_document_that_lacks_the_killed_parent(self):
        self.save()
        watched = self.watch(NOBODY, default={"shop": {"pay": {**EVERYONE, "split": SPLIT}}})
        assert watched.variant("shop.pay", "ann") == "off"

    def test_a_killed_experiment_logs_one_line(self):
        self.save()
        watched = self.watch(NOBODY)
        assert watched.enabled("shop.pay", "ann", default=True) is False
        assert watched.variant("shop.pay", "ann", default="green") == "off"
        assert watched.get("shop.pay.variant", 7, user="ann") == 0
        assert Provider(watched).resolve_integer_details("shop.pay.variant", 7).variant == "off"
        [line] = self.take_log()
        assert line.startswith("keeping flag 'shop.pay' off")

    def test_a_value_for_off_needs_the_type_of_the_default(self):
        self.save()
        assert self.watch(NOBODY).get("shop.pay.variant", "code", user="ann") == "code"

    def test_the_file_is_no_value(self):
        self.save()
        with pytest.raises(onevalue.UnreachableError):
            self.watch(NOBODY).value  # noqa: B018  # the property raises

    def test_a_blank_node_neither_ends_the_kills_nor_erases_them(self):
        blank = self.member(stream_of(0, 42))
        file = self.save(blank.url)
        self.check_results(self.watch(blank.url).enabled)
        cache_saver._flush_all()
        assert file.load_document() == SAVED

    def test_any_written_document_ends_them_and_is_saved(self):
        member = self.member(stream_of(1, {"shop": {"checkout": True}}))
        file = self.save(member.url)
        watched = self.watch(member.url)
        assert watched.enabled("shop.checkout")
        assert watched.enabled("shop.nav", default=True)
        member.send(event(5, {"shop": {"sale": False}}))
        wait_until(lambda: file.load_document() == {"shop": {"sale": False}})
        assert stat.S_IMODE(self.directory.stat().st_mode) == 0o700

    def test_the_file_outlasts_a_rotation_of_the_token(self):
        self.save(token="old")
        assert self.file(token="new").load_document() == SAVED

    def test_the_file_that_0_15_named_after_the_token_is_read_until_there_is_a_new_one(self):
        previous = module_of(commit_of("0.15"), "client.blocking.cache_location")
        self.save().path.rename(previous.cache_file_for(None, onevalue.Nodes([NOBODY]).urls, "token").path)
        file = self.file(token="token")
        assert file.load_document() == SAVED
        file.save(Held(reading_of(state_json(5, {"shop": {}}))))
        assert self.file(token="token").load_document() == {"shop": {}}
        assert self.file(token="rotated").load_document() == {"shop": {}}


class SavingTests(HomeTestCase):
    def setUp(self):
        super().setUp()
        self.patch(cache_saver, "FLUSH_TIME_MAX_S", PATIENCE_S)
        self.saver = cache_saver.CacheSaver(self.file())
        self.addCleanup(self.saver.close)
        self.receive(4)

    def receive(self, generation, **changes):
        """Return the generation that the file has afterwards."""
        self.saver.save(Held(reading_of(state_json(generation, {"shop": {**SAVED["shop"], **changes}}))))
        cache_saver._flush_all()
        return self.file().load().held.reading.generation

    def test_a_setting_is_not_saved_but_the_next_kill_is(self):
        assert self.receive(5, rps=6) == 4
        assert self.receive(6, rps=6, sale=False) == 6

    def test_a_failed_save_is_repeated_at_the_next_refresh(self):
        with mock.patch.object(cache_file, "creating", side_effect=OSError("full")):
            assert self.receive(5, sale=False) == 4
        self.patch(cache_saver, "REFRESH_INTERVAL_S", 0.0)
        assert self.receive(5, sale=False) == 5


class VolumeTests(HomeTestCase):
    """A run as root, and a run as a user, each keep their kills on one volume."""

    def share(self, uid, gid, mode):
        skip_if_missing(None if os.geteuid() == 0 else "run as root")
        os.chown(self.home, uid, gid)
        self.home.chmod(mode)

    def check_root_and_then_the_user(self):
        roots = self.save().path
        with as_user():
            self.save()
            assert self.file().load_document() == SAVED
        assert self.file().load_document() == SAVED
        assert roots.stat().st_uid == 0  # the user may have no token
        assert stat.S_IMODE(roots.stat().st_mode) == 0o600
        assert self.take_log() == []

    def test_the_home_of_the_user(self):
        self.share(USER, GROUP, 0o755)
        self.check_root_and_then_the_user()
        assert (self.home / ".cache").stat().st_uid == USER

    def test_a_volume_of_the_users_group(self):
        self.share(0, GROUP, 0o2775)
        self.check_root_and_then_the_user()

    def test_a_volume_for_everyone(self):
        self.share(0, 0, 0o1777)
        self.check_root_and_then_the_user()

    def test_root_leaves_the_file_of_the_user_alone(self):
        self.share(USER, GROUP, 0o755)
        with as_user():
            self.save()
        self.check_root_and_then_the_user()


class TwistedTests(HomeTestCase):
    URL = "http://n1:81"

    def start(self, **options):
        self.net = Net()
        client = Client(self.net, [self.URL])
        self.addCleanup(self.net.advance, CLOSE_TIME_MAX_S)
        self.addCleanup(client.stop)
        return client.watch(**options)

    def test_the_default_file_only_turns_flags_off(self):
        self.save(self.URL)
        watched = self.start()
        self.net.advance(cache_file.CACHED_WAIT_MAX_S)
        self.check_results(watched.enabled)
        assert watched.reading is None

    def test_a_named_directory_gives_all_values_once_the_wait_is_over(self):
        self.save(self.URL, cache_dir=self.home)
        watched = self.start(cache_dir=self.home)
        ready = watched.ready()
        self.check_results(watched.enabled)
        self.assertNoResult(ready)
        self.net.advance(cache_file.CACHED_WAIT_MAX_S)
        assert self.successResultOf(ready).value == SAVED

    def test_a_node_confirms_the_saved_state(self):
        self.save(self.URL, cache_dir=self.home)
        watched = self.start(cache_dir=self.home)
        self.net.accept().stream(event(4, SAVED))
        assert self.successResultOf(watched.ready()).value == SAVED

    def test_each_state_is_saved(self):
        self.start()
        self.net.accept().stream(event(4, SAVED))
        wait_until(lambda: self.file(self.URL).load_document() == SAVED)


class LocationTests(HomeTestCase):
    def test_systemd_comes_first_and_then_xdg(self):
        os.environ["XDG_CACHE_HOME"] = "relative"
        assert self.file().path.parent == self.directory
        os.environ["XDG_CACHE_HOME"] = "/xdg"
        assert self.file().path.parent == Path("/xdg/onevalue")
        os.environ["CACHE_DIRECTORY"] = "/var/cache/shop:/var/cache/other"
        assert self.file().path.parent == Path("/var/cache/shop/onevalue")

    def test_it_can_be_turned_off(self):
        assert self.file(cache_dir=False) is None
        os.environ["ONEVALUE_CACHE_DIR"] = "No"
        assert self.file() is None

    def test_a_missing_home_is_not_created(self):
        os.environ["HOME"] = str(self.home / "nonexistent")
        cache_location._warn_of_missing_home.cache_clear()
        assert self.file() is None
        assert self.file() is None
        [warning] = self.take_log()
        assert "Set XDG_CACHE_HOME" in warning

    def test_an_unusable_directory_stops_nothing_and_is_logged_once(self):
        (self.home / ".cache").write_text("not a directory")
        member = self.member(stream_of(1, SAVED))
        watched = self.watch(member.url)
        assert watched.enabled("shop.sale")
        assert "Set XDG_CACHE_HOME" in self.logged.get(timeout=PATIENCE_S)
        member.send(event(2, {"shop": {"sale": False}}))
        wait_until(lambda: not watched.enabled("shop.sale"))
        cache_saver._flush_all()
        assert self.take_log() == []

    def test_the_modes_that_kubernetes_sets_for_fs_group_are_accepted(self):
        file = self.save()
        self.directory.chmod(0o2770)
        file.path.chmod(0o660)
        assert file.load_document() == SAVED
        file.path.unlink()
        assert self.save().path.exists()

    def test_a_file_that_anyone_can_change_is_ignored_with_the_reason(self):
        file = self.save()
        file.path.chmod(0o666)
        assert file.load() is None
        [warning] = self.take_log()
        assert "another user" in warning

    def test_no_file_is_removed_through_a_link(self):
        old = self.save("http://n1").path
        os.utime(old, (0, 0))
        self.directory.symlink_to(self.directory.rename(self.home / "elsewhere"))
        assert self.save().path.exists()
        assert old.exists()

    def test_old_files_and_the_oldest_of_many_are_removed(self):
        self.patch(cache_location, "FILES_MAX", 3)
        paths = []
        for number, age_s in enumerate([cache_location.UNUSED_FOR_MAX_S + 60, 30, 20, 10]):
            paths.append(self.save(f"http://n{number}").path)
            os.utime(paths[-1], (time.time() - age_s,) * 2)
            assert paths[0].exists() == (number == 0)
        newest = self.save().path
        assert set(self.directory.iterdir()) == {*paths[2:], newest}

    def test_a_volume_that_ignores_modes_is_reported_at_the_first_save(self):
        create = cache_file.creating

        def creating_for_everyone(path):
            umask = os.umask(0)
            self.addCleanup(os.umask, umask)
            return create(path, 0o777)

        self.patch(cache_file, "creating", creating_for_everyone)
        self.save(cache_dir=self.home)
        [warning] = self.take_log()
        assert "mode 0777" in warning
        assert "Use a local directory" in warning
        assert [*self.home.iterdir()] == []


class IdleTests(BlockingClientTestCase):
    def setUp(self):
        super().setUp()
        self.patch(updater, "IDLE_AFTER_S", 0.0)

    def idle_watch(self, member):
        watched = self.watch(member.url)
        wait_until(lambda: watched.staleness_s < PATIENCE_S and watched._updater.copy.reading)
        return watched

    def test_the_first_read_in_an_outage_has_what_arrived_before(self):
        member = self.member(stream_of(1, {"checkout": False}), b"HTTP/1.1 503 Gone\r\nContent-Length: 0\r\n\r\n")
        assert not self.idle_watch(member).enabled("checkout", default=True)

    def test_it_is_a_program_only_from_its_first_read(self):
        member = self.member(stream_of(1, 1))
        watched = self.idle_watch(member)
        assert b"OneValue-Program" not in member.connection(0).request
        assert watched.value == 1
        assert b"OneValue-Program" in member.connection(1).request

    def test_the_first_observer_still_gets_the_first_state(self):
        member = self.member(stream_of(1, 1))
        seen = Queue()
        self.idle_watch(member).observe(seen.put, initial=True)
        assert seen.get(timeout=PATIENCE_S).value == 1
        member.send(event(2, 2), 1)
        assert seen.get(timeout=PATIENCE_S).value == 2

    def test_so_does_one_without_initial(self):
        seen = Queue()
        self.idle_watch(self.member(stream_of(1, 1))).observe(seen.put)
        assert seen.get(timeout=PATIENCE_S).value == 1
