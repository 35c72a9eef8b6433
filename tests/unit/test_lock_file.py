"""The lock file of the Debian package and the image. `make lock` updates it."""

import re
from pathlib import Path

from packaging.requirements import Requirement
from twisted.trial.unittest import SynchronousTestCase

ROOT = Path(__file__).parents[2]
LOCK = (ROOT / "deploy" / "requirements.lock").read_text("utf-8")


class LockFileTests(SynchronousTestCase):
    def test_it_satisfies_every_requirement_of_the_wheel(self):
        block = re.search(r"install_requires=\[(.*?)\n    \],", (ROOT / "setup.py").read_text("utf-8"), re.DOTALL)[1]
        requirements = [Requirement(text) for text in re.findall(r'(?m)^ +"([^"]+)"', block)]
        versions = dict(re.findall(r"(?m)^([\w-]+)==(\S+)", LOCK))
        assert len(requirements) > 10
        for requirement in requirements:
            assert versions[requirement.name] in requirement.specifier, requirement

    def test_it_has_only_pinned_versions_with_hashes(self):
        without_comments = re.sub(r"(?m)^ *#.*\n", "", LOCK)
        assert re.fullmatch(r"([\w-]+==[\w.]+( \\\n +--hash=sha256:[0-9a-f]{64})+\n)+", without_comments)
