"""The value file is replaced atomically and promptly, and a failing disk does not harm the node.

The thread and its reactor are real; time is virtual.
"""

import errno
import os
import shutil
import tempfile
import threading
from base64 import b64encode
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from twisted.application.service import IService
from twisted.internet.defer import Deferred, gatherResults, inlineCallbacks
from twisted.logger import LogEvent, formatEvent, globalLogPublisher
from twisted.python import usage
from twisted.trial.unittest import SynchronousTestCase
from zope.interface.verify import verifyObject

from onevalue.common.types import Generation
from onevalue.document.values import Value, canonical
from onevalue.node.options.value_paths import check_path
from onevalue.node.value_file import (
    CHECK_INTERVAL_S,
    NOTIFY_DELAY_MAX_S,
    RETRY_MAX_S,
    RETRY_MIN_S,
    SLOW_S,
    InTheWayError,
    ValueFile,
    replace_text,
    write_synced,
)
from onevalue.store.state import State
from onevalue.store.store import Source
from tests.lab.certificates import Authority
from tests.support.environment.unprivileged import as_nobody
from tests.support.features.value_files import DirectoryTestCase, FollowedStoreTestCase, state
from tests.support.golden import check_wording
from tests.support.node.setup import node_of, parse
from tests.support.store.open_journal import Steps


class ReplaceTests(DirectoryTestCase):
    def test_the_file_is_one_line_of_json(self) -> None:
        table: list[tuple[Value, str]] = [
            (43, "43\n"),
            ({"b": [1.5], "a": "\u00e4"}, '{"a":"\u00e4","b":[1.5]}\n'),
            ("\n", '"\\n"\n'),
        ]
        for value, text in table:
            replace_text(self.path, canonical(value))
            assert self.path.read_text(encoding="utf-8") == text
            assert self.names() == ["value"]

    def test_a_new_file_obeys_the_umask_and_only_its_owner_may_write(self) -> None:
        self.addCleanup(os.umask, os.umask(0))
        for umask, mode in ((0o077, "600"), (0o027, "640"), (0, "644")):
            os.umask(umask)
            replace_text(self.path, b"1")
            assert oct(self.path.stat().st_mode)[-3:] == mode
            self.path.unlink()

    def test_an_existing_file_stays_readable_despite_the_umask(self) -> None:
        self.addCleanup(os.umask, os.umask(0o022))
        replace_text(self.path, b"1")
        os.umask(0o077)
        replace_text(self.path, b"2")
        assert oct(self.path.stat().st_mode)[-3:] == "644"

    def test_the_mtime_increases_after_a_backward_clock_step(self) -> None:
        replace_text(self.path, canonical(1))
        before_s = self.path.stat().st_mtime + 3600
        os.utime(self.path, (before_s, before_s))
        replace_text(self.path, canonical(2))
        assert before_s < self.path.stat().st_mtime < before_s + 3

    def test_the_file_is_synced_before_the_rename(self) -> None:
        """Otherwise a power failure could leave an empty file."""
        replace_text(self.path, canonical(1))
        synced: list[bytes] = []

        def fsync(descriptor: int) -> None:
            opened = Path(f"/proc/self/fd/{descriptor}")
            if opened.is_file():
                synced.append(opened.read_bytes())
                assert self.path.read_text() == "1\n"

        with mock.patch("os.fsync", fsync):
            replace_text(self.path, canonical(22))
        assert (synced, self.path.read_text()) == ([b"22\n"], "22\n")

    def test_a_failed_write_leaves_only_the_old_file(self) -> None:
        replace_text(self.path, canonical(1))
        for name in ("os.fsync", "os.fchmod", "pathlib.Path.replace"):
            with (
                mock.patch(name, side_effect=OSError(28, "No space left on device")),
                pytest.raises(OSError, match="28"),
            ):
                replace_text(self.path, canonical(2))
            assert (self.names(), self.path.read_text()) == (["value"], "1\n")

    def test_permissions_are_preserved(self) -> None:
        """Keep mode, owner and group, also while the value is written."""
        replace_text(self.path, canonical(1))
        self.path.chmod(0o640)
        if os.geteuid() == 0:
            os.chown(self.path, 65534, 65533)
        before = self.path.stat()
        with mock.patch("os.fsync", lambda descriptor: seen.append(os.fstat(descriptor))):
            seen: list[os.stat_result] = []
            replace_text(self.path, canonical(2))
        temporary, _directory = seen
        for after in (temporary, self.path.stat()):
            assert (after.st_mode, after.st_uid, after.st_gid) == (before.st_mode, before.st_uid, before.st_gid)
        assert self.path.read_text() == "2\n"

    def test_the_owner_matters_only_if_the_file_is_not_world_readable(self) -> None:
        """Replacing a private file would lock out its readers."""
        self.directory.chmod(0o777)
        of_root = {mode: os.stat_result((mode, 1, 1, 1, 0, 0, 0, 0, 0, 0)) for mode in (0o100604, 0o100640)}
        with as_nobody():
            write_synced(self.path, b"open", of_root[0o100604])
            with pytest.raises(InTheWayError, match="root"):
                write_synced(self.directory / "closed", b"closed", of_root[0o100640])
        assert oct(self.path.stat().st_mode)[-3:] == "604"

    def test_a_symlink_is_kept_and_its_target_replaced(self) -> None:
        (self.directory / "there").mkdir()
        (self.directory / "link").symlink_to("there/value")
        self.path.symlink_to("link")
        for value in (1, 2):
            replace_text(self.path, canonical(value))
            assert (self.directory / "there" / "value").read_text() == self.path.read_text() == f"{value}\n"
        assert (self.names(), self.path.is_symlink()) == (["link", "there", "value"], True)
        assert check_path(str(self.path)) == self.path

    def test_a_bind_mounted_file_gets_a_hint(self) -> None:
        """The kernel only reports that the file is busy."""
        with (
            mock.patch("pathlib.Path.replace", side_effect=OSError(errno.EBUSY, "Device or resource busy")),
            pytest.raises(InTheWayError) as raised,
        ):
            replace_text(self.path, canonical(1))
        check_wording(raised.value)
        assert self.names() == []

    def test_a_leftover_temporary_file_is_replaced(self) -> None:
        other = self.directory / "other"
        other.write_text("precious")
        (self.directory / ".value.new").symlink_to(other)
        replace_text(self.path, canonical(2))
        assert (self.names(), other.read_text()) == (["other", "value"], "precious")


class PathTests(DirectoryTestCase):
    def test_an_invalid_path_is_a_usage_error(self) -> None:
        os.mkfifo(self.directory / "fifo")
        (self.directory / "nowhere").symlink_to("no/value")
        (self.directory / "round").symlink_to("round")
        for path, words in [
            (self.directory, "is a directory"),
            (self.directory / "no" / "value", "Create it"),
            (self.directory / "fifo" / "value", "is not a directory"),
            (self.directory / "fifo", "is not a regular file"),
            (Path("/dev/null"), "is not a regular file"),
            (self.directory / "nowhere", "does not exist. Create it"),
            (self.directory / "round", "Too many levels of symbolic links"),
        ]:
            for arguments, variables in [([f"--value-file={path}"], {}), ([], {"ONEVALUE_VALUE_FILE": str(path)})]:
                with pytest.raises(usage.UsageError) as error:
                    parse(*arguments, **variables)
                line = str(error.value)
                assert line.startswith("--value-file")
                assert (words in line, repr(str(path)) in line, "\n" in line) == (True, True, False), line

    def test_a_path_in_the_data_directory_is_rejected(self) -> None:
        """The directory is private, and the file could replace the journal."""
        data = self.directory / "data"
        data.mkdir()
        self.path.symlink_to("data/journal.sqlite")
        for path in (f"{data}/../data/journal.sqlite", self.path):
            with pytest.raises(usage.UsageError, match="data directory"):
                parse(f"--data-dir={data}", f"--value-file={path}")

    def test_an_input_file_of_the_node_is_rejected(self) -> None:
        """Refuse it by any name, and name the other option: the value would replace the tokens."""
        pair = Authority.new(self.directory).pair("n1")
        https = f"--http=ssl:8443:certKey={pair.certificate}:privateKey={pair.key}"
        tokens, schema, keys = (self.directory / name for name in ("tokens", "schema", "keys"))
        tokens.write_text("write token-of-sixteen")
        schema.write_text("{}")
        keys.write_text(b64encode(bytes(16)).decode())
        for path in (tokens, keys):
            path.chmod(0o600)
        self.path.symlink_to(tokens)
        for path, option, other in [
            (tokens, f"--token-file={tokens}", "--token-file"),
            (self.path, f"--token-file={tokens}", "--token-file"),
            (self.directory / ".." / self.directory.name / "schema", f"--schema={schema}", "--schema"),
            (keys, f"--key-file={keys}", "--key-file"),
            (pair.key, https, "--http"),
            (pair.certificate, https, "--http"),
        ]:
            with pytest.raises(usage.UsageError, match=f"^--value-file: .* the file of {other}$"):
                parse(option, f"--value-file={path}")
        assert parse(https, f"--value-file={self.directory}/other").value_file == self.directory / "other"

    def test_a_valid_path_is_made_absolute(self) -> None:
        """Return an absolute path, because a daemon changes its working directory. The file may exist."""
        before = Path.cwd()
        self.addCleanup(os.chdir, before)
        os.chdir(self.directory)
        assert check_path("value") == self.path
        self.path.write_text("old")
        assert parse("--value-file=value").value_file == parse(ONEVALUE_VALUE_FILE="value").value_file == self.path
        assert parse().value_file is None

    def test_an_inaccessible_directory_is_reported(self) -> None:
        closed = self.directory / "closed"
        (closed / "in").mkdir(parents=True)
        closed.chmod(0)
        self.addCleanup(closed.chmod, 0o700)
        self.directory.chmod(0o755)
        with as_nobody(), pytest.raises(ValueError, match="Permission denied"):
            check_path(str(closed / "in" / "value"))


class FollowTests(FollowedStoreTestCase):
    """The file follows the store."""

    def test_it_is_a_service(self) -> None:
        assert verifyObject(IService, self.service)
        self.successResultOf(self.service.stopService())

    @inlineCallbacks
    def test_it_is_written_at_start_and_at_each_change(self) -> Steps:
        """Show the tag of the written state in the status."""
        assert self.service.status() == {"path": str(self.path), "healthy": True, "trouble": None, "tag": None}
        self.service.startService()
        yield self.quiet()
        assert self.path.read_text() == "42\n"
        self.store.merge(state(3, 7), Source.EVENT)
        yield self.quiet()
        assert (self.path.read_text(), self.service.status()["tag"]) == ("7\n", state(3, 7).tag)

    @inlineCallbacks
    def test_the_initial_value_replaces_no_file(self) -> Steps:
        self.path.write_text("precious")
        self.service.startService()
        yield self.quiet()
        assert self.path.read_text() == "precious"
        self.store.merge(State(Generation(1), 7), Source.EVENT)
        yield self.quiet()
        assert self.path.read_text() == "7\n"

    @inlineCallbacks
    def test_the_newest_state_wins(self) -> Steps:
        resume = self.hang()
        written: list[str] = []
        with mock.patch("pathlib.Path.replace", lambda new, _: written.append(new.read_text())):
            self.service.startService()
            for generation in range(1, 6):
                self.store.merge(state(generation, generation), Source.EVENT)
            resume()
            yield self.quiet()
            yield self.quiet()
        assert written == ["42\n", "5\n"]

    @inlineCallbacks
    def test_the_last_state_is_written_at_shutdown(self) -> Steps:
        threads = threading.active_count()
        resume = self.hang()
        self.service.startService()
        self.store.merge(state(1, 1), Source.EVENT)
        stops = [self.service.stopService(), self.service.stopService()]
        self.store.merge(state(2, 2), Source.EVENT)
        resume()
        yield gatherResults(stops)
        self.store.merge(state(3, 3), Source.EVENT)
        assert self.path.read_text() == "2\n"
        assert threading.active_count() == threads
        assert self.clock.getDelayedCalls() == []


class PrivateFileTests(FollowedStoreTestCase):
    @inlineCallbacks
    def test_a_file_that_only_the_node_can_read_gets_a_warning_until_it_is_opened(self) -> Steps:
        self.addCleanup(os.umask, os.umask(0o077))
        self.service.startService()
        yield self.quiet()
        [warning] = self.service.advisories()
        assert str(self.path) in warning.text
        assert [*self.service.problems()] == []
        self.path.chmod(0o640)
        yield self.after(CHECK_INTERVAL_S)
        assert [*self.service.advisories()] == []


class Logged(FollowedStoreTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.lines: list[str] = []
        globalLogPublisher.addObserver(self.observe)
        self.addCleanup(globalLogPublisher.removeObserver, self.observe)

    def observe(self, event: LogEvent) -> None:
        if event["log_namespace"] == "onevalue.node.value_file.ValueFile" and "log_failure" not in event:
            self.lines.append(formatEvent(event))


class WrittenTests(Logged):
    def read(self) -> Deferred[str]:
        return self.service.written().addCallback(lambda _: self.path.read_text())

    @inlineCallbacks
    def test_waiters_see_the_awaited_state_or_a_later_one(self) -> Steps:
        resume = self.hang()
        self.service.startService()
        first = self.read()
        self.store.merge(state(1, 1), Source.EVENT)
        second = self.read()
        self.assertNoResult(first)
        resume()
        assert (yield first) in {"42\n", "1\n"}
        assert (yield second) == "1\n"
        assert self.successResultOf(self.read()) == "1\n"
        assert self.pauses() == [CHECK_INTERVAL_S]  # no deadline of a reader is left

    @inlineCallbacks
    def test_continuous_changes_do_not_starve_waiters(self) -> Steps:
        write = self.service.write

        def write_and_change(newest: State) -> None:
            write(newest)
            next_one = newest.generation + 1
            self.clock.callFromThread(self.store.merge, state(next_one, next_one), Source.EVENT)

        with mock.patch.object(self.service, "write", write_and_change):
            self.service.startService()
            for _ in range(3):
                wanted = self.store.current
                yield self.service.written()
                assert self.service._written is not None
                assert self.service._written >= wanted

    @inlineCallbacks
    def test_waiting_for_a_hung_disk_is_bounded(self) -> Steps:
        resume = self.hang()
        self.service.startService()
        waiting = [self.service.written() for _ in range(3)]
        self.clock.advance(NOTIFY_DELAY_MAX_S * 0.99)
        self.assertNoResult(waiting[0])
        self.clock.advance(NOTIFY_DELAY_MAX_S * 0.01 + 1e-6)
        for each in waiting:
            self.successResultOf(each)
        self.store.merge(state(1, 1), Source.EVENT)
        self.successResultOf(self.service.written())
        [line] = self.lines
        check_wording(line)
        resume()
        yield self.quiet()
        yield self.quiet()
        assert self.path.read_text() == "1\n"

    @inlineCallbacks
    def test_a_failing_disk_does_not_delay_waiters(self) -> Steps:
        with mock.patch("os.fsync", side_effect=OSError(28, "No space left on device")):
            self.service.startService()
            waiting = self.service.written()
            yield self.quiet()
            self.successResultOf(waiting)
        self.successResultOf(self.service.written())


class FailureTests(Logged):
    @inlineCallbacks
    def test_a_failed_write_is_retried_until_it_succeeds(self) -> Steps:
        self.directory.rename(away := self.directory.with_name(f"{self.directory.name}-away"))
        self.service.startService()
        yield self.quiet()
        pause_s = RETRY_MIN_S
        for _ in range(10):
            yield self.after(pause_s)
            pause_s = min(2 * pause_s, RETRY_MAX_S)
        assert not self.healthy()
        assert len(self.lines) == 1
        assert f"{self.path}: No such file or directory" in self.lines[0]
        away.rename(self.directory)
        yield self.after(RETRY_MAX_S)
        assert (self.path.read_text(), self.healthy(), len(self.lines)) == ("42\n", True, 2)

    @inlineCallbacks
    def test_a_new_value_is_tried_at_once(self) -> Steps:
        """The new value may be a kill switch, and the obstacle may be gone."""
        self.path.mkdir()
        self.service.startService()
        yield self.quiet()
        yield self.after(RETRY_MIN_S)
        self.store.merge(state(1, 1), Source.EVENT)
        yield self.quiet()
        yield self.after(RETRY_MIN_S)
        self.path.rmdir()
        self.store.merge(state(2, 2), Source.EVENT)
        yield self.quiet()
        assert (self.path.read_text(), self.healthy()) == ("2\n", True)

    @inlineCallbacks
    def test_a_new_failure_reason_is_logged(self) -> Steps:
        self.path.mkdir()
        self.service.startService()
        yield self.quiet()
        assert "Is a directory" in str(self.service.status()["trouble"])
        with mock.patch("os.fsync", side_effect=OSError(28, "No space left on device")):
            self.clock.advance(RETRY_MIN_S)
            yield self.quiet()
        assert "No space left" in str(self.service.status()["trouble"])
        assert len(self.lines) == 2

    @inlineCallbacks
    def test_the_write_is_retried_once_at_shutdown(self) -> Steps:
        self.path.mkdir()
        self.service.startService()
        yield self.quiet()
        self.path.rmdir()
        yield self.service.stopService()
        assert self.path.read_text() == "42\n"
        other = ValueFile(reactor=self.clock, store=self.store, path=self.directory / "no" / "value")
        other.startService()
        yield other.stopService()
        assert self.clock.getDelayedCalls() == []

    @inlineCallbacks
    def test_a_hung_disk_is_unhealthy_until_it_responds(self) -> Steps:
        resume = self.hang()
        self.service.startService()
        self.clock.advance(SLOW_S)
        check_wording(str(self.service.status()["trouble"]))
        node = node_of(self.clock, [], [self.service.stopService])
        stopped = node.stopService()
        self.assertNoResult(stopped)
        self.clock.advance(1.0)
        self.successResultOf(stopped)
        quiet = self.quiet()
        resume()
        yield quiet
        assert (self.path.read_text(), self.healthy()) == ("42\n", True)

    @inlineCallbacks
    def test_an_unexpected_error_is_logged_and_retried(self) -> Steps:
        with mock.patch("os.fsync", side_effect=ZeroDivisionError("x")):
            self.service.startService()
            yield self.quiet()
        assert len(self.flushLoggedErrors(ZeroDivisionError)) == 1
        self.clock.advance(RETRY_MIN_S)
        yield self.quiet()
        assert (self.path.read_text(), self.healthy()) == ("42\n", True)


class ExternalChangeTests(Logged):
    def setUp(self) -> None:
        super().setUp()
        self.store.merge(state(1, 1), Source.EVENT)

    def written(self) -> Deferred[Any]:
        self.service.startService()
        return self.quiet()

    @inlineCallbacks
    def test_the_next_check_restores_the_file(self) -> Steps:
        yield self.written()
        changes: list[Callable[[], object]] = [self.path.unlink, lambda: self.path.write_text("2\n")]
        for change in changes:
            yield self.after(CHECK_INTERVAL_S)
            assert self.healthy()
            change()
            yield self.after(CHECK_INTERVAL_S)
            assert (self.path.read_text(), self.healthy()) == ("1\n", False)
            check_wording(self.lines[-1])
            yield self.after(CHECK_INTERVAL_S)
            assert self.healthy()

    @inlineCallbacks
    def test_a_change_right_after_the_write_is_detected(self) -> Steps:
        """Though the node has never seen the file as it was written."""
        yield self.written()
        self.path.write_text("2\n")
        yield self.after(CHECK_INTERVAL_S)
        assert (self.path.read_text(), self.healthy()) == ("1\n", False)

    @inlineCallbacks
    def test_checking_an_unchanged_file_does_not_read_it(self) -> Steps:
        yield self.written()
        yield self.after(CHECK_INTERVAL_S)
        with (
            mock.patch("pathlib.Path.read_bytes", side_effect=AssertionError),
            mock.patch("os.open", side_effect=OSError),
        ):
            for _ in range(3):
                yield self.after(CHECK_INTERVAL_S)
        assert self.healthy()

    @inlineCallbacks
    def test_repeated_modifications_cause_a_backoff(self) -> Steps:
        yield self.written()
        pause_s = CHECK_INTERVAL_S
        for number in range(6):
            self.path.write_text("other")
            yield self.after(pause_s)
            assert (self.path.read_text(), self.healthy(), len(self.lines)) == ("1\n", False, 1)
            pause_s = min(RETRY_MAX_S, 2 * pause_s if number else CHECK_INTERVAL_S)
        yield self.after(RETRY_MAX_S)
        assert self.healthy()
        assert self.pauses() == [CHECK_INTERVAL_S]

    @inlineCallbacks
    def test_a_restored_file_keeps_its_permissions(self) -> Steps:
        yield self.written()
        yield self.after(CHECK_INTERVAL_S)
        before = self.path.stat().st_ino
        self.path.chmod(0o600)
        yield self.after(CHECK_INTERVAL_S)
        assert (self.path.stat().st_ino, self.healthy()) == (before, True)


class ReaderTests(SynchronousTestCase):
    def test_a_reader_never_sees_half_a_file(self) -> None:
        directory = Path(tempfile.mkdtemp(prefix="onevalue-"))
        self.addCleanup(shutil.rmtree, directory)
        values: list[Value] = [1, "x" * 100_000]
        replace_text(directory / "value", canonical(values[0]))
        over = threading.Event()

        def write() -> None:
            with mock.patch("os.fsync"):
                for number in range(200):
                    replace_text(directory / "value", canonical(values[number % 2]))
            over.set()

        writer = threading.Thread(target=write)
        writer.start()
        lengths: dict[int, None] = {}
        while not over.is_set():
            lengths[len((directory / "value").read_bytes())] = None
        writer.join()
        assert set(lengths) <= {2, 100_003}
