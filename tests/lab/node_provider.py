"""Run scripts that use our provider for Node.js."""

import shutil
from pathlib import Path

from tests.lab.npm import node_modules
from tests.lab.provider_scripts import script_command
from tests.support.skips import skip_if_missing
from tools.build_provider import compiled


def provider_command(script: Path, *imported: Path) -> list[str]:
    """Return `script_command`, or skip the test if this machine has no Node.js."""
    skip_if_missing(None if shutil.which("npm") else "no npm: install Node.js 20 or newer")
    return script_command(script, *imported)


def link_packages(directory: Path) -> None:
    """Create a `node_modules` directory with the provider, and the packages of npm.py."""
    directory.mkdir()
    for package in node_modules().iterdir():
        (directory / package.name).symlink_to(package)
    (directory / "onevalue-provider").symlink_to(compiled())
