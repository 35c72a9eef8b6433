"""Test the check that makes `systemctl reload` fail for outdated credentials. `make packages` runs it under systemd."""

import os
import tempfile
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from onevalue.node import credentials
from onevalue.node.credentials import PLACEHOLDER, TOKENS, check, credential_sources, path_to_reload

NAME = "onevalue.service"
RESTART = f"systemctl restart {NAME}"
OLD, NEW = b"write " + b"a" * 16, b"write " + b"b" * 16
UNIT = (Path(__file__).parents[3] / "deploy" / "onevalue.service").read_text(encoding="utf-8")


class SourceTests(SynchronousTestCase):
    def test_the_shipped_unit_has_the_key_and_the_tokens(self) -> None:
        assert credential_sources(UNIT) == {name: Path("/etc", name) for name in ("onevalue.key", "onevalue.tokens")}

    def test_drop_ins_add_and_replace_credentials(self) -> None:
        drop_in = "#LoadCredential=off:/off\n LoadCredential = onevalue.key:/a:b \nLoadCredentialEncrypted=pem\n"
        assert credential_sources(UNIT + drop_in) == {
            "onevalue.key": Path("/a:b"),
            "onevalue.tokens": Path("/etc/onevalue.tokens"),
            "pem": Path("pem"),
        }

    def test_an_empty_setting_clears_the_list(self) -> None:
        assert credential_sources(f"{UNIT}LoadCredential=\nLoadCredential=rpc:/rpc\n") == {"rpc": Path("/rpc")}


class CheckTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.source = self.directory / "source"
        self.patch(credentials, "RUN_DIRECTORY", self.directory)
        self.patch(os, "environ", {"CREDENTIALS_DIRECTORY": str(self.directory), "INVOCATION_ID": "1"})

    def error(self, name: str, copy: bytes | None, source: bytes | None, *, is_refreshed: bool = False) -> str:
        """Check a credential with these contents, where None is a missing file. Return the error, or ""."""
        for path, content in ((self.directory / name, copy), (self.source, source)):
            path.unlink(missing_ok=True)
            if content is not None:
                path.write_bytes(content)
        return check(NAME, self.directory, f"LoadCredential={name}:{self.source}\n", is_refreshed=is_refreshed) or ""

    def test_an_unchanged_or_still_missing_file_passes(self) -> None:
        for is_refreshed in (False, True):
            assert not self.error(TOKENS, OLD, OLD, is_refreshed=is_refreshed)
            assert not self.error(TOKENS, PLACEHOLDER, None, is_refreshed=is_refreshed)

    def test_the_node_gets_each_change_of_the_tokens_that_systemd_does_not_copy(self) -> None:
        for tokens in (NEW, OLD):
            assert not self.error(TOKENS, OLD, tokens)
            assert not self.error(TOKENS, OLD, tokens, is_refreshed=True)
            copy = path_to_reload(self.directory / TOKENS)
            assert copy.read_bytes() == tokens
            assert copy.stat().st_mode & 0o077 == 0

    def test_the_copy_applies_to_no_other_file_and_no_later_start(self) -> None:
        assert not self.error(TOKENS, OLD, NEW, is_refreshed=True)
        assert path_to_reload(Path("/etc", TOKENS)) == Path("/etc", TOKENS)
        os.environ["INVOCATION_ID"] = "2"
        assert path_to_reload(self.directory / TOKENS) == self.directory / TOKENS

    def test_tokens_that_cannot_be_copied_need_a_restart(self) -> None:
        self.patch(credentials, "RUN_DIRECTORY", self.directory / "missing")
        assert RESTART in self.error(TOKENS, OLD, NEW, is_refreshed=True)

    def test_the_first_tokens_need_a_restart(self) -> None:
        assert RESTART in self.error(TOKENS, PLACEHOLDER, NEW)

    def test_an_invalid_or_deleted_token_file_fails_without_advising_a_restart(self) -> None:
        for source in (b"wirte" + NEW[5:], b"", None):
            error = self.error(TOKENS, OLD, source)
            assert str(self.source) in error, source
            assert RESTART not in error
            assert NEW[6:].decode() not in error

    def test_any_change_to_another_credential_needs_a_restart(self) -> None:
        for copy, source in ((OLD, NEW), (PLACEHOLDER, NEW), (OLD, None), (None, NEW)):
            error = self.error("onevalue.key", copy, source)
            assert str(self.source) in error, (copy, source)
            assert RESTART in error

    def test_an_unverifiable_credential_needs_a_restart(self) -> None:
        (self.directory / "pem").write_bytes(PLACEHOLDER)
        for unit_text in ("", "LoadCredential=pem\n", f"LoadCredential=pem:{self.directory}\n"):
            assert RESTART in (check(NAME, self.directory, unit_text, is_refreshed=False) or ""), unit_text
