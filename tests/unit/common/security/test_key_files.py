"""Key files and the saved keyring: which are accepted, and that saving is atomic."""

import json
import os
import shutil
import stat
import tempfile
import traceback
from base64 import b64encode
from collections.abc import Callable
from pathlib import Path

import pytest
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from onevalue.common.errors import ConfigError, LocalProtocolError
from onevalue.common.security.key_text import KEYS_MAX, encode_key, fingerprint
from onevalue.common.security.secret_files import KEY_FILE_SIZE_MAX, KeyringFile, choose_keys, key_file
from tests.support.environment.unprivileged import as_nobody
from tests.support.golden import check_wording

OLD, NEW, OTHER = bytes(range(16)), bytes(range(100, 124)), bytes(range(200, 232))
OTHER_UID = 12345


def text_of(*keys: bytes) -> str:
    return "".join(f"{encode_key(key)}\n" for key in keys)


def many(count: int) -> tuple[bytes, ...]:
    return tuple(number.to_bytes(32) for number in range(count))


def open_files() -> int:
    return sum(1 for _ in Path("/proc/self/fd").iterdir())


class DirectoryTestCase(SynchronousTestCase):
    def setUp(self) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="onevalue-"))
        self.addCleanup(shutil.rmtree, self.directory)
        self.path = self.directory / "keys"
        self.ring = KeyringFile(self.path)

    def put(self, content: str | bytes, mode: int = 0o600) -> None:
        self.path.write_bytes(content if isinstance(content, bytes) else content.encode())
        self.path.chmod(mode)

    def replace(self, name: str, stand_in: object) -> None:
        self.patch(os, name, stand_in)

    def assert_refused(self, *words: str, wording: bool = False) -> None:
        for load, name in (
            (lambda: key_file(self.path).read(), f"--key-file: {self.path} "),
            (self.ring.load, f"{self.path}: "),
        ):
            with pytest.raises(ConfigError) as caught:
                load()
            message = str(caught.value)
            assert message.startswith(name)
            assert [word for word in words if word not in message] == []
            assert ("--key-file" in message.removeprefix(name)) == (load == self.ring.load)  # the way out
            if wording:
                check_wording(message)
            shown = "".join(traceback.format_exception(caught.value)) + repr(caught.value)
            for key in (OLD, NEW, OTHER):
                assert encode_key(key)[:8] not in shown
                assert repr(key)[2:12] not in shown
                assert key.hex()[:8] not in shown


class FormatTests(DirectoryTestCase):
    def test_one_key_per_line(self) -> None:
        for text in (text_of(NEW, OLD), f"# new\n\n  {encode_key(NEW)}\t\r\n   # \u00e4\n{encode_key(OLD)}"):
            self.put(text)
            assert key_file(self.path).read() == (NEW, OLD)
        self.put(text_of(OTHER).encode() + b"# \xff\xfe")
        assert key_file(self.path).read() == (OTHER,)

    def test_a_serf_keyring_file_is_accepted(self) -> None:
        for indent in (None, 2):
            self.put(" \n" + json.dumps([encode_key(NEW), encode_key(OLD)], indent=indent) + "\n")
            assert key_file(self.path).read() == (NEW, OLD)

    def test_duplicate_keys_are_ignored(self) -> None:
        self.put(text_of(NEW, OLD, NEW, OTHER, OLD))
        assert key_file(self.path).read() == (NEW, OLD, OTHER)

    def test_a_bounded_number_of_keys_is_read(self) -> None:
        self.put(text_of(*many(KEYS_MAX), *many(KEYS_MAX)))
        assert key_file(self.path).read() == many(KEYS_MAX)
        self.put(text_of(*many(KEYS_MAX + 1)))
        self.assert_refused(f"more than {KEYS_MAX} keys")

    def test_a_bounded_number_of_bytes_is_read(self) -> None:
        text = text_of(OLD)
        self.put(text + "#" * (KEY_FILE_SIZE_MAX - len(text)))
        assert key_file(self.path).read() == (OLD,)
        self.put(text + "#" * (KEY_FILE_SIZE_MAX - len(text) + 1))
        self.assert_refused(f"{KEY_FILE_SIZE_MAX} bytes")

    def test_a_file_without_a_key_is_refused(self) -> None:
        for text in ("", "\n \n", f"# {encode_key(OLD)}\n", "[]", " [ ]\n"):
            self.put(text)
            self.assert_refused(wording=True)

    def test_an_invalid_line_is_named(self) -> None:
        """Name the line by its number, and never show its text: that may be most of a key."""
        for wrong, why in [
            (encode_key(OTHER)[:-1], "not base64"),
            (encode_key(OTHER) + " # new", "not base64"),
            (encode_key(OTHER) + encode_key(OTHER), "not base64"),
            (encode_key(OTHER)[:-1] + "\u00e4", "not base64"),
            (f'"{encode_key(OTHER)}"', "not base64"),
            (encode_key(OTHER[:-1]), "not 31"),
            (encode_key(OTHER + b"!"), "not 33"),
        ]:
            self.put(f"# keys\n{text_of(OLD)}\n{wrong}\n{text_of(NEW)}")
            self.assert_refused("line 4:", why)
        self.put(OTHER)
        self.assert_refused("line 1:", "not base64")

    def test_an_invalid_array_item_is_named(self) -> None:
        text = encode_key(OTHER)
        items: list[object] = [text[:-1], f"{text}\n", encode_key(OTHER[:-1]), "", 5, None, True, [text], {text: text}]
        for wrong in items:
            self.put(json.dumps([encode_key(OLD), wrong]))
            self.assert_refused("key 2 of the array")

    def test_invalid_json_is_rejected(self) -> None:
        for text, where in [
            (f'["{encode_key(OTHER)}"', "(line 1, column 48)"),
            (f'[\n"{encode_key(OTHER)}", x]', "(line 2, column 49)"),
            (f'["{encode_key(OTHER)}"] "{encode_key(OLD)}"', "(line 1"),
            (f'["{encode_key(OTHER)}', "(line 1"),
            (f"[{encode_key(OTHER)}]", "(line 1"),
            ("[" * KEY_FILE_SIZE_MAX, ""),
            (f"[{'9' * 5000}]", ""),
        ]:
            self.put(text)
            self.assert_refused(where, '["KEY", "KEY"]')


class AccessTests(DirectoryTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.put(text_of(OLD))

    def seen_as_owned_by(self, user: int) -> None:
        real = os.fstat

        def fstat(descriptor: int) -> os.stat_result:
            fields = list(real(descriptor))
            fields[stat.ST_UID] = user
            return os.stat_result(fields)

        self.replace("fstat", fstat)

    def test_each_loose_permission_is_refused(self) -> None:
        for bit in range(6):
            self.path.chmod(0o600 | 1 << bit)
            self.assert_refused("chmod 600", f"chmod 600 {self.path}")
        for mode in (0o400, 0o600, 0o700):
            self.path.chmod(mode)
            assert key_file(self.path).read() == (OLD,)

    def test_a_systemd_credential_may_be_group_readable(self) -> None:
        """In systemd's credentials directory, the group bits reflect an ACL."""
        self.path.chmod(0o440)
        self.replace("environ", {"CREDENTIALS_DIRECTORY": str(self.path.parent)})
        assert key_file(self.path).read() == (OLD,)
        for mode, directory in ((0o440, self.path.parent.parent), (0o444, self.path.parent), (0o460, self.path.parent)):
            self.path.chmod(mode)
            self.replace("environ", {"CREDENTIALS_DIRECTORY": str(directory)})
            with pytest.raises(ConfigError, match="chmod 600"):
                key_file(self.path).read()

    def test_a_file_owned_by_root_may_be_group_readable(self) -> None:
        """Kubernetes mounts secrets like this, and the reader cannot change the mode."""
        self.replace("geteuid", lambda: OTHER_UID)
        self.seen_as_owned_by(0)
        for mode in (0o440, 0o640):
            self.path.chmod(mode)
            assert key_file(self.path).read() == (OLD,)
        for mode in (0o444, 0o460):
            self.path.chmod(mode)
            with pytest.raises(ConfigError, match="chmod 600"):
                key_file(self.path).read()

    def test_the_owner_must_be_root_or_this_user(self) -> None:
        """Refuse a file of another user, who knows its keys."""
        self.replace("geteuid", lambda: OTHER_UID)
        for user in (0, OTHER_UID):
            self.seen_as_owned_by(user)
            assert key_file(self.path).read() == (OLD,)
        self.seen_as_owned_by(OTHER_UID + 1)
        self.assert_refused(f"belongs to user {OTHER_UID + 1}", f"chown {OTHER_UID} {self.path}")

    def test_root_rejects_key_files_of_other_users(self) -> None:
        if os.geteuid() != 0:
            raise SkipTest("only root can give a file away")
        os.chown(self.path, OTHER_UID, -1)
        self.assert_refused(f"belongs to user {OTHER_UID}", f"chown 0 {self.path}")

    def test_a_symlink_to_a_valid_file_is_accepted(self) -> None:
        target, link = self.path, self.directory / "link"
        link.symlink_to(target)
        assert key_file(link).read() == (OLD,)
        target.chmod(0o640)
        self.path, self.ring = link, KeyringFile(link)
        self.assert_refused("chmod 600")

    def test_the_open_file_is_checked(self) -> None:
        """Refuse a loose file though a good one has taken its place before the check."""
        opened = os.open

        def open_and_swap(path: Path, flags: int) -> int:
            self.path.chmod(0o644)
            descriptor = opened(path, flags)
            self.path.unlink()
            self.put(text_of(OLD))
            return descriptor

        self.replace("open", open_and_swap)
        self.assert_refused("chmod 600")

    def test_special_files_are_rejected(self) -> None:
        for name, make in (("folder", os.mkdir), ("pipe", os.mkfifo)):
            self.path = self.directory / name
            self.ring = KeyringFile(self.path)
            make(self.path, 0o600)
            self.assert_refused("not a regular file")

    def test_a_file_that_cannot_be_opened_is_refused(self) -> None:
        self.path.unlink()
        self.path.symlink_to(self.path)
        self.assert_refused("cannot be read: Too many levels of symbolic links.")
        self.path.unlink()
        self.put(text_of(OLD), 0)
        self.directory.chmod(0o755)
        with as_nobody():
            self.assert_refused("cannot be read: Permission denied.")
        with pytest.raises(ConfigError, match=r"cannot be read: Not a directory\."):
            key_file(self.path / "keys").read()

    def test_an_unusable_data_directory_is_named_instead_of_the_keyring(self) -> None:
        self.put("")
        with pytest.raises(ConfigError, match=f"^{self.path}: .*: Not"):
            KeyringFile(self.path / "keyring.json").load()
        self.directory.chmod(0)
        self.addCleanup(self.directory.chmod, 0o700)
        with (
            as_nobody(),
            pytest.raises(ConfigError, match=f"^{self.directory}: .*: Permission denied"),
        ):
            self.ring.load()

    def test_no_file_descriptor_leaks(self) -> None:
        before = open_files()
        self.ring.save([OLD])
        key_file(self.path).read()
        for content, mode in (("no key", 0o600), (text_of(OLD), 0o644)):
            self.put(content, mode)
            self.assert_refused()
        self.path.unlink()
        self.path.mkdir()
        self.assert_refused()
        assert open_files() == before

    def test_a_missing_key_file_is_refused_and_a_missing_ring_is_none(self) -> None:
        self.path.unlink()
        with pytest.raises(ConfigError) as caught:
            key_file(self.path).read()
        assert f"--key-file: {self.path} cannot be read: No such file" in str(caught.value)
        assert self.ring.load() is None
        assert KeyringFile(self.directory / "no" / "keys").load() is None


class SavedKeyringTests(DirectoryTestCase):
    def test_a_saved_keyring_is_loaded(self) -> None:
        for keys in ([OLD], [NEW, OLD, OTHER], many(KEYS_MAX), [OTHER]):
            self.ring.save(keys)
            assert KeyringFile(self.path).load() == tuple(keys)
            assert key_file(self.path).read() == tuple(keys)
            assert list(self.directory.iterdir()) == [self.path]

    def test_serf_can_read_it(self) -> None:
        self.ring.save([NEW, OLD])
        assert json.loads(self.path.read_text()) == [b64encode(NEW).decode(), b64encode(OLD).decode()]

    def test_a_saved_keyring_is_readable_only_by_its_owner(self) -> None:
        self.addCleanup(os.umask, os.umask(0))
        self.path = self.directory / "deep" / "er" / "keys"
        KeyringFile(self.path).save([OLD])
        assert stat.S_IMODE(self.path.parent.stat().st_mode) == 0o700
        assert stat.S_IMODE(self.path.stat().st_mode) == 0o600
        for name in ("keys", "keys.new"):
            self.path.with_name(name).touch()
            self.path.with_name(name).chmod(0o666)
        KeyringFile(self.path).save([NEW])
        assert stat.S_IMODE(self.path.stat().st_mode) == 0o600
        assert KeyringFile(self.path).load() == (NEW,)

    def test_a_save_that_fails_leaves_the_old_ring(self) -> None:
        self.ring.save([OLD])
        before = self.path.read_bytes()
        for name in ("replace", "fsync"):
            real: Callable[..., object] = getattr(os, name)
            self.replace(name, refuse)
            with pytest.raises(OSError, match="full") as caught:
                self.ring.save([NEW, OLD])
            self.replace(name, real)
            assert encode_key(NEW) not in "".join(traceback.format_exception(caught.value))
            assert {each.name: each.read_bytes() for each in self.directory.iterdir()} == {self.path.name: before}
        self.ring.save([NEW, OLD])
        assert self.ring.load() == (NEW, OLD)

    def test_a_crash_before_the_rename_leaves_the_old_ring(self) -> None:
        self.ring.save([OLD])
        for text in (text_of(NEW), "[", ""):
            self.path.with_name("keys.new").write_text(text)
            assert self.ring.load() == (OLD,)
            self.ring.save([OLD])
            assert self.ring.load() == (OLD,)
            assert list(self.directory.iterdir()) == [self.path]

    def test_the_keyring_is_synced_before_the_rename(self) -> None:
        """In any other order, a crash could leave an empty keyring."""
        done: list[str] = []
        fsync, replace = os.fsync, os.replace

        def noted_fsync(descriptor: int) -> None:
            kind = "folder" if stat.S_ISDIR(os.fstat(descriptor).st_mode) else "file"
            size = os.fstat(descriptor).st_size
            fsync(descriptor)
            done.append(kind if size else f"empty {kind}")

        def noted_replace(old: Path, new: Path) -> None:
            replace(old, new)
            done.append("rename")

        self.replace("fsync", noted_fsync)
        self.replace("replace", noted_replace)
        self.ring.save([OLD])
        assert done == ["file", "rename", "folder"]

    def test_a_keyring_that_could_not_be_loaded_is_not_saved(self) -> None:
        self.ring.save([OLD])
        for keys in ((), many(KEYS_MAX + 1), (NEW, OTHER[:-1])):
            with pytest.raises(LocalProtocolError) as caught:
                self.ring.save(keys)
            assert encode_key(OTHER)[:8] not in str(caught.value)
            assert self.ring.load() == (OLD,)

    def test_nothing_is_written_through_a_link(self) -> None:
        """A link may appear between the check and the write."""
        opened, victim = os.open, self.directory / "victim"
        victim.write_text("mine")

        def link_and_open(path: Path, *args: int) -> int:
            if path.name == "keys.new":
                path.symlink_to(victim)
            return opened(path, *args)

        self.replace("open", link_and_open)
        with pytest.raises(FileExistsError):
            self.ring.save([OLD])
        assert victim.read_text() == "mine"


class PrecedenceTests(SynchronousTestCase):
    def test_the_key_file_is_used_without_a_saved_keyring(self) -> None:
        assert choose_keys((NEW, OLD), None) == ((NEW, OLD), None)
        assert choose_keys((), None) == ((), None)

    def test_the_saved_keyring_wins(self) -> None:
        """The cluster has rotated its keys, so there is no warning if the given primary key is in the saved keyring."""
        for given in ((OLD,), (NEW,), (OLD, OTHER)):
            assert choose_keys(given, (NEW, OLD)) == ((NEW, OLD), None)

    def test_the_saved_keyring_is_used_without_a_key_file(self) -> None:
        keys, warning = choose_keys((), (NEW, OLD))
        assert keys == (NEW, OLD)
        assert warning is not None
        assert fingerprint(NEW) in warning
        check_wording(warning)

    def test_a_saved_keyring_without_the_given_primary_key_wins_with_a_warning(self) -> None:
        keys, warning = choose_keys((OTHER, OLD), (NEW, OLD))
        assert keys == (NEW, OLD)
        assert warning is not None
        assert fingerprint(OTHER) in warning
        assert fingerprint(NEW) in warning
        check_wording(warning)
        for key in (OLD, NEW, OTHER):
            assert encode_key(key)[:8] not in warning
            assert key.hex()[:8] not in warning


def refuse(*_: object) -> None:
    raise OSError(28, "the disk is full")
