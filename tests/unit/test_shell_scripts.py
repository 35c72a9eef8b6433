"""The scripts that users copy stop at a failed command, also as `sh SCRIPT`, which ignores the options after `#!`."""

import re

from twisted.trial.unittest import SynchronousTestCase

from tests.support.manual.blocks import ROOT

FIRST_COMMAND = re.compile(r"^ *#!/.*sh\b.*\n(?: *#.*\n)* *(.*)", re.MULTILINE)


class ShellScriptTests(SynchronousTestCase):
    def test_each_begins_with_set_e(self):
        scripts = []
        for pattern in ("*.md", "docs/**/*.md", "deploy/*.sh", "deploy/debian/p*"):
            for path in ROOT.glob(pattern):
                scripts += [(path, command) for command in FIRST_COMMAND.findall(path.read_text("utf-8"))]
        assert scripts
        for path, command in scripts:
            assert command.startswith("set -e"), path
