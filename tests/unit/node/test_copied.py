"""Test by what a node tells machines apart. tests/unit/simulation/test_copies.py has the rest."""

from pathlib import Path
from tempfile import TemporaryDirectory

from twisted.trial.unittest import SynchronousTestCase

from onevalue.node.copied_directory import machine_fingerprint


class FingerprintTests(SynchronousTestCase):
    """The mark of a machine."""

    def setUp(self) -> None:
        """Make a folder for the file."""
        self.folder = TemporaryDirectory(prefix="onevalue-")
        self.addCleanup(self.folder.cleanup)
        self.file = Path(self.folder.name) / "machine-id"

    def test_each_machine_has_its_own(self) -> None:
        """Keep it from start to start, and do not give the id away."""
        one, same, other = (self.fingerprint_of(f"{letter * 32}\n") for letter in "aab")
        assert one == same != other
        assert one
        assert "aaaa" not in one

    def test_systems_without_an_id_are_alike(self) -> None:
        """Tell nothing apart by an empty or missing file, as containers have it, or before the first start."""
        assert {self.fingerprint_of(text) for text in ("", "\n", "uninitialized\n")} == {""}
        self.file.unlink()
        assert machine_fingerprint(self.file) == ""

    def fingerprint_of(self, text: str) -> str:
        """Return the mark of a machine with this file."""
        self.file.write_text(text)
        return machine_fingerprint(self.file)
