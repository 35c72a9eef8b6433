"""Run scripts that use our provider for Node.js."""

import shutil
import tempfile
from pathlib import Path

from tests.lab.npm import node_modules
from tests.lab.provider_scripts import script_command
from tests.lab.releases import NO_HISTORY, extract
from tests.support.skips import skip_if_missing
from tools.build_provider import compiled


def provider_command(script: Path, *imported: Path, release: str | None = None) -> list[str]:
    """Return `script_command`, or skip the test if this machine has no Node.js."""
    skip_if_missing(None if shutil.which("npm") else "no npm: install Node.js 26 or newer")
    if release is None:
        return script_command(script, *imported)
    with tempfile.TemporaryDirectory() as temporary:
        clone = Path(temporary, release)
        skip_if_missing(None if extract(release, clone, ["client/node", "LICENSE"]) else NO_HISTORY)
        return script_command(script, *imported, project=compiled(clone / "client/node"))


def link_packages(directory: Path) -> None:
    """Create a `node_modules` directory with the provider, and the packages of npm.py."""
    directory.mkdir()
    for package in node_modules().iterdir():
        (directory / package.name).symlink_to(package)
    (directory / "onevalue-provider").symlink_to(compiled())
