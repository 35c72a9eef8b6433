"""The lock files of the Debian package and the image, and of the tools. `make lock` updates them."""

import re
from pathlib import Path

from packaging.requirements import Requirement
from twisted.trial.unittest import SynchronousTestCase

ROOT = Path(__file__).parents[2]
LOCK = (ROOT / "deploy" / "requirements.lock").read_text("utf-8")
TOOLS_LOCK = (ROOT / "tools" / "constraints.lock").read_text("utf-8")


class LockFileTests(SynchronousTestCase):
    def test_it_satisfies_every_requirement_of_the_wheel(self):
        block = re.search(r"install_requires=\[(.*?)\n    \],", (ROOT / "setup.py").read_text("utf-8"), re.DOTALL)[1]
        requirements = [Requirement(text) for text in re.findall(r'(?m)^ +"([^"]+)"', block)]
        versions = dict(re.findall(r"(?m)^([\w-]+)==(\S+)", LOCK))
        assert len(requirements) > 10
        for requirement in requirements:
            if requirement.marker and not requirement.marker.evaluate({"sys_platform": "linux"}):
                continue
            assert versions[requirement.name] in requirement.specifier, requirement

    def test_it_has_only_pinned_versions_with_hashes(self):
        without_comments = re.sub(r"(?m)^ *#.*\n", "", LOCK)
        assert re.fullmatch(r"([\w-]+==[\w.]+( \\\n +--hash=sha256:[0-9a-f]{64})+\n)+", without_comments)

    def test_the_image_has_the_python_of_the_debian_package(self):
        packaged = re.findall(r"(?m)^\S+ python (\d+\.\d+)\.", (ROOT / "deploy" / "python.lock").read_text("utf-8"))
        in_image = re.findall(r"(?m)^ARG PYTHON=(.+)", (ROOT / "deploy" / "Dockerfile").read_text("utf-8"))
        assert set(packaged) == set(in_image)


class ToolLockTests(SynchronousTestCase):
    def test_it_satisfies_every_extra(self):
        source = (ROOT / "setup.py").read_text("utf-8")
        block = re.search(r"extras_require=\{(.*?)\n    \},", source, re.DOTALL)[1]
        block += re.search(r"QUICK_TEST_TOOLS = \[(.*?)\n\]", source, re.DOTALL)[1]
        requirements = [Requirement(text) for text in re.findall(r'"(\w[^" ]*)"[,\]]', block)]
        assert len(requirements) > 30
        for requirement in requirements:
            versions = re.findall(rf"(?m)^{requirement.name}==(\S+)", TOOLS_LOCK + LOCK)
            assert versions, f"{requirement.name} is not locked: run `make lock`"
            for version in versions:
                assert version in requirement.specifier, requirement

    def test_no_lock_names_a_registry(self):
        assert "://" not in TOOLS_LOCK
        assert '"resolved"' not in (ROOT / "tools/javascript/package-lock.json").read_text("utf-8")
