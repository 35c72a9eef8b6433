"""The command and the node report an environment that has both packages. tools/check_client.py uses real installers."""

import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from twisted.trial.unittest import SynchronousTestCase

ROOT = Path(__file__).parents[3]
REMEDY = "-m pip uninstall onevalue onevalue-client\n"


@pytest.mark.thorough
class MixtureTests(SynchronousTestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.site = Path(directory.name)
        shutil.copytree(ROOT / "onevalue", self.site / "onevalue")

    def install(self, distribution, version):
        (self.site / f"{distribution}-{version}.dist-info").mkdir()
        (self.site / "onevalue" / "VERSION").write_text(f"{version}\n")

    def python(self, *arguments):
        return subprocess.run([sys.executable, *arguments], cwd=self.site, capture_output=True, text=True, check=False)

    def test_the_remedy_replaces_an_import_error(self):
        self.install("onevalue", "0.5.0.post1+1")
        self.install("onevalue_client", "0.6.0")
        (self.site / "onevalue" / "common" / "errors.py").write_text("")  # a version with other names
        for arguments in (["-m", "onevalue", "get"], ["-c", "import onevalue.daemon"]):
            done = self.python(*arguments)
            assert done.returncode == 1
            assert done.stderr.startswith("onevalue: onevalue 0.5.0.post1+1 and onevalue-client 0.6.0 are both")
            assert REMEDY in done.stderr

    def test_a_program_keeps_working(self):
        self.install("onevalue", "0.5.0")
        self.install("onevalue_client", "0.6.0")
        done = self.python("-c", "import onevalue; onevalue.watch()")
        assert (done.returncode, done.stderr) == (0, "")

    def test_a_node_with_intact_files_warns_once(self):
        self.install("onevalue_client", "0.6.0")
        self.install("onevalue", "0.5.0")
        done = self.python("-m", "onevalue", "run", "--help")
        assert (done.returncode, done.stderr.count(REMEDY)) == (0, 1)

    def test_equal_versions_are_no_mixture(self):
        self.install("onevalue", "0.5.0")
        self.install("onevalue_client", "0.5.0")
        done = self.python("-m", "onevalue", "version")
        assert (done.returncode, done.stderr) == (0, "")


class RequirementTests(SynchronousTestCase):
    def test_the_twisted_extra_has_the_bounds_of_the_full_package(self):
        pattern = r'"([\w\[\]-]+>=[^"]+)"'
        of_client = set(re.findall(pattern, (ROOT / "client" / "setup.py").read_text()))
        assert of_client
        assert of_client <= set(re.findall(pattern, (ROOT / "setup.py").read_text()))
