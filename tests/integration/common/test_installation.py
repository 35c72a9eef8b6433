"""The command and the node report an environment that has both packages. tools/check_client.py uses real installers."""

import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from twisted.trial.unittest import SynchronousTestCase

ROOT = Path(__file__).parents[3]
REMEDY = "-m pip uninstall onevalue onevalue-client\n"


@pytest.mark.slow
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

    def test_equal_versions_get_a_warning(self):
        self.install("onevalue", "0.5.0")
        self.install("onevalue_client", "0.5.0")
        done = self.python("-m", "onevalue", "version")
        assert done.returncode == 0
        assert done.stderr.startswith("onevalue: warning: ")
        assert REMEDY in done.stderr


def bounds_in(project, operator):
    """Return the versions that a setup.py names with this operator, by library."""
    texts = re.findall(r'"([\w\[\]-]+>=[^"]+)"', (project / "setup.py").read_text())
    bounds = {}
    for requirement in map(Requirement, texts):
        for bound in requirement.specifier:
            if bound.operator == operator:
                bounds[requirement.name] = bound.version
    return bounds


class RequirementTests(SynchronousTestCase):
    def test_the_clients_bounds_are_among_those_of_the_full_package(self):
        for operator in (">=", "<"):
            of_client = bounds_in(ROOT / "client", operator)
            assert of_client
            assert of_client.items() <= bounds_in(ROOT, operator).items()

    def test_the_client_caps_only_openfeature_and_the_library_that_its_yaml_loader_subclasses(self):
        assert set(bounds_in(ROOT / "client", "<")) == {"openfeature-sdk", "openfeature-flagd-core", "ruamel-yaml"}

    def test_libraries_whose_internals_are_used_have_a_cap(self):
        assert {"twisted", "ruamel-yaml"} <= set(bounds_in(ROOT, "<"))
