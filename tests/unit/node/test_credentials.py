"""Test the check that makes `systemctl reload` fail for outdated credentials. `make packages` runs it under systemd."""

import tempfile
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from onevalue.node.credentials import PLACEHOLDER, check, credential_sources

UNIT = (Path(__file__).parents[3] / "dist" / "onevalue.service").read_text(encoding="utf-8")


class SourceTests(SynchronousTestCase):
    """`credential_sources`."""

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
    """`check`."""

    def setUp(self) -> None:
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.source, self.copy = self.directory / "source", self.directory / "tokens"

    def error(self, copy: bytes | None, source: bytes | None) -> str | None:
        """Check a credential with these contents. None stands for a missing file."""
        for path, content in ((self.copy, copy), (self.source, source)):
            path.unlink(missing_ok=True)
            if content is not None:
                path.write_bytes(content)
        return check("onevalue.service", self.directory, f"LoadCredential=tokens:{self.source}\n")

    def test_an_unchanged_or_still_missing_file_passes(self) -> None:
        assert self.error(b"write A", b"write A") is None
        assert self.error(PLACEHOLDER, None) is None

    def test_a_changed_created_or_deleted_file_needs_a_restart(self) -> None:
        for copy, source in ((b"write A", b"write B"), (PLACEHOLDER, b"write A"), (b"write A", None), (None, b"new")):
            error = self.error(copy, source) or ""
            assert str(self.source) in error, (copy, source)
            assert "systemctl restart onevalue.service" in error
            assert "write" not in error

    def test_what_cannot_be_verified_needs_a_restart(self) -> None:
        self.copy.write_bytes(PLACEHOLDER)
        for unit_text in ("", "LoadCredential=tokens\n", f"LoadCredential=tokens:{self.directory}\n"):
            assert check("onevalue.service", self.directory, unit_text) is not None, unit_text
