"""The threads of `onevalue.watch()`: they end with the watch, restart if they are gone, and outlast observers."""

import os
import pickle
import signal
import subprocess
import sys
import threading
from queue import Queue
from types import SimpleNamespace
from unittest import mock

import pytest
from openfeature import api

import onevalue
from onevalue.client.blocking import threads, updater, watched_value
from onevalue.client.responses import HostIdentity
from onevalue.openfeature import Provider
from tests.support.client.blocking_client import PATIENCE_S, BlockingClientTestCase, stream_of, wait_until
from tests.support.client.scripted_node import event

BLOCKING_PROGRAM = """
import os, signal, sys
import onevalue

flags = onevalue.Nodes([sys.argv[1]]).watch()
flags.value
signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
os.kill(os.getpid(), signal.SIGTERM)  # this ends the process, if any thread accepts it
print(*(number.name for number in signal.sigpending()))
"""


class ThreadTestCase(BlockingClientTestCase):
    def setUp(self):
        super().setUp()
        self.earlier_threads = set(threads._RUNNING)

    def has_threads(self):
        return bool(set(threads._RUNNING) - self.earlier_threads)

    def wait_until_freed(self, member):
        wait_until(lambda: not self.has_threads())
        wait_until(lambda: all(connection.closed.is_set() for connection in member.connections))


class LifetimeTests(ThreadTestCase):
    def test_stop_closes_the_socket_without_waiting_for_a_heartbeat(self):
        member = self.member(stream_of(1, 1))
        watched = self.watch(member.url)
        assert watched.value == 1
        assert self.has_threads()
        watched.stop()
        self.wait_until_freed(member)

    def test_a_watch_for_each_call_leaves_nothing_behind(self):
        member = self.member(stream_of(1, {"sale": True}))
        for _ in range(100):
            assert onevalue.Nodes([member.url]).watch().enabled("sale")
        self.wait_until_freed(member)

    def test_observers_keep_a_watch_without_a_reference_running(self):
        member = self.member(stream_of(1, 1))
        seen = Queue()
        unsubscribe = onevalue.Nodes([member.url]).watch().observe(seen.put)
        assert seen.get(timeout=PATIENCE_S).value == 1
        member.send(event(2, 2))
        assert seen.get(timeout=PATIENCE_S).value == 2
        unsubscribe()
        del unsubscribe
        self.wait_until_freed(member)

    def test_pickling_says_what_to_do_instead(self):
        with pytest.raises(TypeError, match="in each process"):
            pickle.dumps(self.watch(self.member(stream_of(1, 1)).url))

    def test_an_observer_does_not_restart_a_stopped_watch(self):
        watched = self.watch(self.member(stream_of(1, 1)).url)
        watched.stop()
        wait_until(lambda: not self.has_threads())
        watched.observe(print)
        assert not self.has_threads()
        assert watched not in watched_value._OBSERVED


class ObserverTests(ThreadTestCase):
    def setUp(self):
        super().setUp()
        self.node = self.member(stream_of(1, 1))
        self.watched = self.watch(self.node.url)
        assert self.watched.value == 1

    def block_observers(self):
        """Return the event that ends an observer's call for generation 2."""
        entered = threading.Event()
        released = threading.Event()
        self.addCleanup(released.set)

        def block(_reading):
            entered.set()
            released.wait()

        self.watched.observe(block)
        self.node.send(event(2, 2))
        assert entered.wait(PATIENCE_S)
        return released

    def test_a_blocked_observer_delays_no_update_and_then_gets_the_newest_states(self):
        released = self.block_observers()
        seen = Queue()
        self.watched.observe(lambda reading: seen.put(reading.value))
        for generation in range(3, 101):
            self.node.send(event(generation, generation))
        self.node.send(event(101, 100))  # the same value; once it is read, all notifications are queued
        wait_until(lambda: self.watched.reading.generation == 101)
        released.set()
        expected = list(range(101 - updater.OBSERVED_STATES_MAX, 101))
        assert [seen.get(timeout=PATIENCE_S) for _ in expected] == expected

    def test_an_observer_that_has_unsubscribed_gets_no_waiting_state(self):
        released = self.block_observers()
        unwanted = []
        seen = Queue()
        unsubscribe = self.watched.observe(unwanted.append)
        self.watched.observe(seen.put)
        self.node.send(event(3, 3))
        wait_until(lambda: self.watched.value == 3)
        unsubscribe()
        released.set()
        assert seen.get(timeout=PATIENCE_S).value == 3
        assert unwanted == []

    def test_only_an_observer_with_initial_gets_the_value_that_came_before_it(self):
        changes = Queue()
        seen = Queue()
        self.watched.observe(changes.put)
        self.watched.observe(seen.put, initial=True)
        assert seen.get(timeout=PATIENCE_S).value == 1
        self.node.send(event(2, 2))
        assert seen.get(timeout=PATIENCE_S).value == 2
        assert changes.get(timeout=PATIENCE_S).value == 2

    def test_an_early_observer_gets_the_initial_value_once(self):
        node = self.member(stream_of(1, 1))
        seen = Queue()
        self.watch(node.url).observe(seen.put, initial=True)
        assert seen.get(timeout=PATIENCE_S).value == 1
        node.send(event(2, 2))
        assert seen.get(timeout=PATIENCE_S).value == 2

    def test_the_initial_value_comes_before_later_changes(self):
        released = self.block_observers()
        seen = Queue()
        self.watched.observe(seen.put, initial=True)
        self.node.send(event(3, 3))
        wait_until(lambda: self.watched.value == 3)
        released.set()
        assert seen.get(timeout=PATIENCE_S).value == 2
        assert seen.get(timeout=PATIENCE_S).value == 3

    def test_an_observer_that_exits_ends_nothing(self):
        seen = Queue()
        self.watched.observe(sys.exit)
        self.watched.observe(seen.put)
        for generation in (2, 3):
            self.node.send(event(generation, generation))
            assert seen.get(timeout=PATIENCE_S).value == generation
        assert self.take_log() == ["an observer of the value failed"] * 2
        assert len(self.node.connections) == 1


class SignalTests(ThreadTestCase):
    def test_a_signal_that_the_program_blocks_stays_pending(self):
        member = self.member(stream_of(1, 1))
        command = [sys.executable, "-c", BLOCKING_PROGRAM, member.url]
        assert subprocess.check_output(command, text=True, timeout=PATIENCE_S) == "SIGTERM\n"

    def test_an_observer_has_the_mask_of_the_program(self):
        before = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGUSR2})
        self.addCleanup(signal.pthread_sigmask, signal.SIG_SETMASK, before)
        masks = Queue()
        watched = self.watch(self.member(stream_of(1, 1)).url)
        watched.observe(lambda _: masks.put(signal.pthread_sigmask(signal.SIG_BLOCK, ())), initial=True)
        assert masks.get(timeout=PATIENCE_S) == before | {signal.SIGUSR2}
        assert signal.pthread_sigmask(signal.SIG_BLOCK, ()) == before | {signal.SIGUSR2}


class SharedValueTests(ThreadTestCase):
    def test_editing_a_value_changes_no_flag(self):
        watched = self.watch(self.member(stream_of(1, {"shop": {"sale": False}})).url)
        watched.value["shop"]["sale"] = True
        watched.reading.document["value"]["shop"]["sale"] = True
        assert not watched.enabled("shop.sale", default=True)

    def test_editing_the_default_changes_no_flag(self):
        watched = self.watch(self.member(b"not HTTP\r\n").url, default={"sale": False})
        watched.value["sale"] = True
        assert not watched.enabled("sale", default=True)


class FailingOnce(HostIdentity):
    """Raises an error in the updating thread, when generation 2 first arrives."""

    def __init__(self, error):
        super().__init__()
        self.errors = [error]

    def read(self, reading):
        if reading.generation == 2 and self.errors:
            raise self.errors.pop()
        return super().read(reading)


class RestartTests(ThreadTestCase):
    def watch_failing(self, error):
        member = self.member(stream_of(1, "before"), stream_of(2, "after"))
        watched = onevalue.Nodes([member.url], place=FailingOnce(error)).watch()
        self.addCleanup(watched.stop)
        assert watched.value == "before"
        member.send(event(2, "after"))
        return member, watched

    def test_a_read_restarts_a_thread_that_has_died(self):
        member, watched = self.watch_failing(SystemExit())
        self.wait_until_freed(member)
        wait_until(lambda: watched.value == "after")

    def test_the_thread_reconnects_after_an_internal_error(self):
        self.patch(updater, "RESTART_PAUSE_S", 0.0)
        member, watched = self.watch_failing(ZeroDivisionError())
        member.connection(1)
        wait_until(lambda: watched.value == "after")
        assert "failed unexpectedly" in self.take_log()[0]

    def test_a_process_without_spare_threads_reads_the_default_and_tries_again(self):
        watched = self.watch(self.member(stream_of(1, "sent")).url, default="default")
        with mock.patch("_thread.start_new_thread", side_effect=RuntimeError("can't start new thread")):
            assert watched.value == "default"
        assert self.take_log()[0].endswith("cannot start a thread")
        wait_until(lambda: watched.value == "sent")

    def test_a_read_notices_a_new_process_without_a_fork_hook(self):
        member = self.member(stream_of(1, "parent"), stream_of(2, "child"))
        watched = self.watch(member.url)
        assert watched.value == "parent"
        with mock.patch("os.getpid", return_value=os.getpid() + 1):
            wait_until(lambda: watched.value == "child")
            watched.stop()


class UwsgiTests(ThreadTestCase):
    def setUp(self):
        super().setUp()
        self.uwsgi = SimpleNamespace(masterpid=os.getpid, worker_id=lambda: 0)
        sys.modules["uwsgi"] = self.uwsgi
        self.addCleanup(sys.modules.pop, "uwsgi")
        self.patch(watched_value, "CHECK_INTERVAL_S", 0.0)
        self.patch(watched_value, "JOIN_TIME_MAX_S", PATIENCE_S)
        self.node = self.member(stream_of(1, "loading"), stream_of(2, "working"))

    def test_the_master_reads_once_and_keeps_no_thread(self):
        watched = self.watch(self.node.url)
        assert watched.value == "loading"
        assert not self.has_threads()
        assert (watched.value, watched.trouble) == ("loading", None)
        assert len(self.node.connections) == 1
        self.uwsgi.worker_id = lambda: 1
        assert watched.value == "working"

    def fork_worker(self):
        self.uwsgi.worker_id = lambda: 1
        self.uwsgi.post_fork_hook()

    def test_observers_get_one_value_in_the_master_and_updates_in_a_worker(self):
        watched = self.watch(self.node.url)
        queues = [Queue(), Queue()]
        for seen in queues:
            watched.observe(seen.put)
            assert seen.get(timeout=PATIENCE_S).value == "loading"
        assert not self.has_threads()
        self.fork_worker()
        for seen in queues:
            assert seen.get(timeout=PATIENCE_S).value == "working"

    def test_the_applications_own_hook_still_runs(self):
        own_hook = self.uwsgi.post_fork_hook = mock.Mock()
        self.watch(self.node.url).observe(lambda _: None)
        self.fork_worker()
        own_hook.assert_called_once_with()

    def test_a_provider_keeps_no_thread_in_the_master(self):
        self.addCleanup(api.clear_providers)
        for set_provider in (api.set_provider_and_wait, api.set_provider):
            set_provider(Provider(self.watch(self.member(stream_of(1, {"sale": True})).url)))
            assert api.get_client().get_boolean_value("sale", default_value=False)
            assert not self.has_threads()
