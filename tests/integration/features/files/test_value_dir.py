"""The value directory: a ConfigMap's layout, replaced atomically."""

import contextlib
import os
import shutil
import threading
from collections.abc import Callable
from pathlib import Path
from unittest import mock

import pytest
from twisted.internet.defer import inlineCallbacks
from twisted.python import usage

from onevalue.common.types import Generation
from onevalue.document.values import Value
from onevalue.features.files.value_dir import ValueDir, files_of, replace_files
from onevalue.node.options.value_paths import check_directory
from onevalue.node.value_file import CHECK_INTERVAL_S, RETRY_MIN_S, UnfitStateError
from onevalue.store.state import State
from onevalue.store.store import Source, Store
from tests.support.features.value_files import DirectoryTestCase, FollowedStoreTestCase, state
from tests.support.golden import check_wording
from tests.support.node.setup import parse
from tests.support.store.open_journal import Steps


def contents(directory: Path) -> dict[str, str]:
    return {each.name: each.read_text() for each in directory.iterdir() if not each.name.startswith("..")}


class ContentTests(DirectoryTestCase):
    def test_strings_are_unquoted_and_other_values_are_json(self) -> None:
        value: Value = {"mode": "off", "percent": 25, "on": True, "limits": {"b": [1], "a": "\u00e4"}, "none": None}
        assert files_of(state(1, value)) == {
            "mode": b"off",
            "percent": b"25",
            "on": b"true",
            "limits": '{"a":"\u00e4","b":[1]}'.encode(),
            "none": b"null",
        }

    def test_names_are_those_that_a_configmap_may_have(self) -> None:
        """Other keys get no file, so that none can escape the directory or replace one of its links."""
        bad = ["", ".", "..", "..data", "..x", "a/b", "../a", "a b", "a\0", "a\n", "\u00e4", "x" * 254]
        good = ["a", ".a", "a.b", "app.conf", "A-b_c.9", "x" * 253]
        assert list(files_of(state(1, dict.fromkeys([*bad, *good])))) == good

    def test_only_a_changed_key_is_serialized_again(self) -> None:
        shop = {"checkout": True}
        first = files_of(state(1, {"shop": shop, "ads": {"slots": 1}}))
        second = files_of(state(2, {"shop": shop, "ads": {"slots": 2}}))
        assert second["shop"] is first["shop"]
        assert second["ads"] == b'{"slots":2}'

    def test_a_written_value_must_be_an_object(self) -> None:
        assert files_of(state(0, 42)) == {}
        with pytest.raises(UnfitStateError) as raised:
            files_of(state(1, 42))
        check_wording(raised.value)


class ReplaceTests(DirectoryTestCase):
    """`replace_files`."""

    def test_the_layout_is_that_of_a_configmap(self) -> None:
        self.addCleanup(os.umask, os.umask(0o027))
        replace_files(self.path, {"mode": b"on"})
        dated = (self.path / "..data").readlink()
        assert [os.fspath(each) for each in ((self.path / "mode").readlink(), dated)] == ["..data/mode", str(dated)]
        assert sorted(each.name for each in self.path.iterdir()) == sorted(["..data", str(dated), "mode"])
        modes = [oct(each.stat().st_mode)[-3:] for each in (self.path, self.path / dated, self.path / "mode")]
        assert modes == ["750", "750", "640"]

    def test_an_existing_directory_stays_readable_despite_the_umask(self) -> None:
        self.addCleanup(os.umask, os.umask(0o022))
        replace_files(self.path, {"mode": b"on"})
        os.umask(0o077)
        replace_files(self.path, {"mode": b"off"})
        assert oct((self.path / "..data").stat().st_mode)[-3:] == "755"

    def test_keys_are_added_and_removed(self) -> None:
        replace_files(self.path, {"a": b"1", "b": b"2"})
        replace_files(self.path, {"b": b"3", "c": b"4"})
        assert contents(self.path) == {"b": "3", "c": "4"}
        assert len(list(self.path.iterdir())) == 4
        replace_files(self.path, {})
        assert contents(self.path) == {}

    def test_the_link_of_a_new_key_never_dangles(self) -> None:
        """Otherwise a program that is notified of the name could fail to open it."""
        found: list[bytes] = []
        link = Path.symlink_to

        def symlink_to(path: Path, target: str) -> None:
            link(path, target)
            if not path.name.startswith(".."):
                found.append(path.read_bytes())

        with mock.patch.object(Path, "symlink_to", symlink_to):
            replace_files(self.path, {"a": b"1"})
            replace_files(self.path, {"a": b"2", "b": b"3"})
        assert found == [b"1", b"3"]

    def test_a_link_missing_after_a_crash_is_created(self) -> None:
        replace_files(self.path, {"a": b"1"})
        (self.path / "a").unlink()
        replace_files(self.path, {"a": b"1"})
        assert contents(self.path) == {"a": "1"}

    def test_restricted_permissions_are_preserved(self) -> None:
        self.addCleanup(os.umask, os.umask(0o022))
        replace_files(self.path, {"a": b"1", "b": b"1"})
        (self.path / "a").chmod(0o600)
        replace_files(self.path, {"a": b"2", "b": b"2"})
        assert [oct((self.path / name).stat().st_mode)[-3:] for name in "ab"] == ["600", "644"]

    def test_identical_files_cause_no_update(self) -> None:
        """Otherwise every start of the node would reload all programs."""
        replace_files(self.path, {"a": b"1"})
        before = (self.path / "..data").readlink()
        replace_files(self.path, {"a": b"1"})
        assert (self.path / "..data").readlink() == before

    def test_an_unchanged_key_is_not_rewritten(self) -> None:
        """Each file that is written costs a sync, so one flag of a hundred would take as long as all of them."""
        replace_files(self.path, {"a": b"1", "b": b"1"})
        before = (self.path / "b").stat().st_ino
        replace_files(self.path, {"a": b"2", "b": b"1"})
        assert ((self.path / "b").stat().st_ino, contents(self.path)) == (before, {"a": "2", "b": "1"})

    def test_unrelated_files_are_kept(self) -> None:
        replace_files(self.path, {"a": b"1"})
        (self.path / "mine").write_text("precious")
        with pytest.raises(OSError, match="mine") as raised:
            replace_files(self.path, {"a": b"2", "b": b"2", "mine": b"x"})
        check_wording(raised.value)
        assert contents(self.path) == {"a": "1", "mine": "precious"}
        replace_files(self.path, {"b": b"2"})
        assert contents(self.path) == {"b": "2", "mine": "precious"}

    def test_a_failure_at_any_step_keeps_the_old_files(self) -> None:
        replace_files(self.path, {"a": b"1"})
        for name in ("os.fsync", "os.fchmod", "pathlib.Path.mkdir", "pathlib.Path.replace"):
            with mock.patch(name, side_effect=OSError(28, "No space left")), pytest.raises(OSError, match="28"):
                replace_files(self.path, {"a": b"2"})
            assert contents(self.path) == {"a": "1"}
        replace_files(self.path, {"a": b"2"})
        assert (contents(self.path), len(list(self.path.iterdir()))) == ({"a": "2"}, 3)

    def test_a_reader_finds_all_old_files_or_all_new_ones(self) -> None:
        replace_files(self.path, {"a": b"0", "b": b"0"})
        over = threading.Event()

        def write() -> None:
            try:
                for number in range(1, 200):
                    replace_files(self.path, dict.fromkeys("ab", b"%d" % number))
            finally:
                over.set()

        with mock.patch("os.fsync"):
            writer = threading.Thread(target=write)
            writer.start()
            while not over.is_set():
                dated = (self.path / "..data").resolve()
                with contextlib.suppress(FileNotFoundError):  # the directory was removed, so the reader retries
                    assert (dated / "a").read_bytes() == (dated / "b").read_bytes()
            writer.join()
        assert contents(self.path) == {"a": "199", "b": "199"}


class FollowTests(FollowedStoreTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.service = ValueDir(reactor=self.clock, store=self.store, path=self.path)

    @inlineCallbacks
    def test_it_is_written_at_start_and_at_each_change(self) -> Steps:
        self.service.startService()
        yield self.quiet()
        assert (contents(self.path), self.healthy()) == ({}, True)
        self.store.merge(state(1, {"a": 1, "b/c": 2}), Source.EVENT)
        yield self.quiet()
        assert (contents(self.path), self.service.status()["left_out"]) == ({"a": "1"}, ["b/c"])

    @inlineCallbacks
    def test_a_new_key_that_only_the_node_can_read_gets_a_warning(self) -> Steps:
        self.addCleanup(os.umask, os.umask(0o022))
        self.service.startService()
        yield self.quiet()
        assert [*self.service.advisories()] == []
        os.umask(0o077)
        self.store.merge(state(1, {"new": 1}), Source.EVENT)
        yield self.quiet()
        [warning] = self.service.advisories()
        assert warning.text.endswith("..data/new")

    @inlineCallbacks
    def test_a_non_object_value_changes_no_file(self) -> Steps:
        self.service.startService()
        self.store.merge(state(1, {"a": 1}), Source.EVENT)
        yield self.quiet()
        yield self.quiet()
        self.store.merge(state(2, "text"), Source.EVENT)
        yield self.quiet()
        assert (contents(self.path), self.healthy()) == ({"a": "1"}, False)
        check_wording(str(self.service.status()["trouble"]))
        yield self.after(CHECK_INTERVAL_S)
        assert (contents(self.path), self.healthy()) == ({"a": "1"}, False)
        self.store.merge(state(3, {"a": 3}), Source.EVENT)
        yield self.quiet()
        assert (contents(self.path), self.healthy()) == ({"a": "3"}, True)

    @inlineCallbacks
    def test_the_problem_clears_when_an_unfit_value_is_reverted(self) -> Steps:
        self.service.startService()
        yield self.quiet()
        values: list[Value] = [{"a": 1}, 7, {"a": 1}]
        for generation, value in enumerate(values, 1):
            self.store.merge(state(generation, value), Source.EVENT)
            yield self.quiet()
        assert (contents(self.path), self.healthy()) == ({"a": "1"}, True)

    @inlineCallbacks
    def test_a_revert_repairs_the_files_left_by_a_failed_write(self) -> Steps:
        """The disk may fail after the files have changed, and a value that is not an object is never retried."""
        self.service.startService()
        yield self.quiet()
        self.store.merge(state(1, {"a": 1}), Source.EVENT)
        yield self.quiet()
        with mock.patch("shutil.rmtree", side_effect=OSError(39, "Directory not empty")):
            self.store.merge(state(2, {"a": 2}), Source.EVENT)
            yield self.quiet()
        assert (contents(self.path), self.healthy()) == ({"a": "2"}, False)
        self.store.merge(state(3, "text"), Source.EVENT)
        self.clock.advance(RETRY_MIN_S)
        yield self.quiet()
        self.store.merge(state(4, {"a": 1}), Source.EVENT)
        yield self.quiet()
        assert (contents(self.path), self.healthy()) == ({"a": "1"}, True)

    @inlineCallbacks
    def test_modified_or_removed_files_are_restored(self) -> Steps:
        self.store.merge(state(1, {"a": 1, "b": 2}), Source.EVENT)
        self.service.startService()
        yield self.quiet()
        changes: list[Callable[[], object]] = [
            (self.path / "..data").unlink,
            (self.path / "a").unlink,
            lambda: (self.path / "a").write_text("3"),
            lambda: shutil.rmtree(self.path),
        ]
        for change in changes:
            yield self.after(CHECK_INTERVAL_S)
            assert self.healthy()
            change()
            yield self.after(CHECK_INTERVAL_S)
            assert (contents(self.path), self.healthy()) == ({"a": "1", "b": "2"}, False)
            yield self.after(CHECK_INTERVAL_S)
            assert self.healthy()

    @inlineCallbacks
    def test_removing_a_colliding_key_recovers_immediately(self) -> Steps:
        """The same write may also change a kill switch."""
        self.path.mkdir()
        (self.path / "mine").write_text("precious")
        self.service.startService()
        self.store.merge(state(1, {"on": True, "mine": 1}), Source.EVENT)
        yield self.quiet()
        yield self.quiet()
        yield self.after(RETRY_MIN_S)
        check_wording(str(self.service.status()["trouble"]))
        self.store.merge(state(2, {"on": False}), Source.EVENT)
        yield self.quiet()
        assert (contents(self.path), self.healthy()) == ({"on": "false", "mine": "precious"}, True)

    @inlineCallbacks
    def test_the_first_value_of_a_cluster_replaces_no_older_files(self) -> Steps:
        """A node that has lost its disk starts with the initial value."""
        replace_files(self.path, {"a": b"1"})
        self.service.startService()
        yield self.quiet()
        assert contents(self.path) == {"a": "1"}

    @inlineCallbacks
    def test_a_failed_write_is_retried(self) -> Steps:
        self.store = Store(State(Generation(1), {"a": 1}))
        self.service = ValueDir(reactor=self.clock, store=self.store, path=self.path)
        self.addCleanup(self.service.stopService)
        with mock.patch("os.fsync", side_effect=OSError(28, "No space left on device")):
            self.service.startService()
            yield self.quiet()
        assert "No space left" in str(self.service.status()["trouble"])
        self.clock.advance(RETRY_MIN_S)
        yield self.quiet()
        assert (contents(self.path), self.healthy()) == ({"a": "1"}, True)


class OptionTests(DirectoryTestCase):
    def test_the_value_file_must_not_collide_with_the_directory(self) -> None:
        replace_files(self.path, {"mode": b"on"})
        (self.directory / "link").symlink_to("value")
        directory, missing = f"--value-dir={self.path}", f"{self.directory}/missing"
        for path in (self.path / "mode", self.path / "..data", self.path / "..data" / "new"):
            with pytest.raises(usage.UsageError, match=r"^--value-file: .*(collides with --value-dir|is a directory)"):
                parse(directory, f"--value-file={path}")
        for file in (missing, f"{self.directory}/../{self.directory.name}/missing"):
            with pytest.raises(usage.UsageError, match=r"^--value-file: .*collides with --value-dir"):
                parse(f"--value-dir={missing}", f"--value-file={file}")
        assert parse(directory, f"--value-file={self.path}/all").value_file == self.path / "all"

    def test_the_flags_file_cannot_replace_another_file(self) -> None:
        file = self.directory / "file"
        for other, words in [(f"--value-file={file}", "collides"), (f"--data-dir={self.directory}", "data directory")]:
            with pytest.raises(usage.UsageError, match=f"^--flags-file: .*{words}"):
                parse(other, f"--flags-file={file}")
        file.write_text("{}")
        with pytest.raises(usage.UsageError, match=r"^--flags-file: .*would overwrite the file of --schema"):
            parse(f"--schema={file}", f"--flags-file={file}")

    def test_the_directory_must_exist_or_be_creatable(self) -> None:
        assert parse(f"--value-dir={self.path}").value_dir == check_directory(str(self.path)) == self.path
        assert parse(f"--value-dir={self.directory}").value_dir == self.directory
        self.path.write_text("a file")
        for path, words in ((self.path, "is not a directory"), (self.directory / "no" / "dir", "Create it")):
            with pytest.raises(usage.UsageError, match=words):
                parse(f"--value-dir={path}")
        for path in (self.directory, self.directory / "in"):
            with pytest.raises(usage.UsageError, match="data directory"):
                parse(f"--data-dir={self.directory}", f"--value-dir={path}")
