"""How a node identifies its machine. tests/unit/simulation/test_copies.py has the rest."""

from pathlib import Path
from tempfile import TemporaryDirectory

from twisted.trial.unittest import SynchronousTestCase

from onevalue.node.copied_directory import machine_fingerprint


class FingerprintTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.directory = TemporaryDirectory(prefix="onevalue-")
        self.addCleanup(self.directory.cleanup)
        self.file = Path(self.directory.name) / "machine-id"

    def test_the_fingerprint_is_stable_distinct_and_hides_the_machine_id(self) -> None:
        one, same, other = (self.fingerprint_of(f"{character * 32}\n") for character in "aab")
        assert one == same != other
        assert one
        assert "aaaa" not in one

    def test_systems_without_a_machine_id_share_a_fingerprint(self) -> None:
        assert {self.fingerprint_of(text) for text in ("", "\n", "uninitialized\n")} == {""}
        self.file.unlink()
        assert machine_fingerprint(self.file) == ""

    def fingerprint_of(self, text: str) -> str:
        self.file.write_text(text)
        return machine_fingerprint(self.file)
