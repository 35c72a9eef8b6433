"""Run scripts that use our provider for Node.js."""

import shutil
from pathlib import Path

from onevalue.common.atomic_files import replacing, unique_temporary
from tests.lab.npm import node_modules
from tests.support.skips import skip_if_missing
from tools.build_provider import compiled


def provider_command(script: Path, *imported: Path) -> list[str]:
    """Return the command for a copy of the script, which can import `onevalue-provider`, the SDK and `imported`."""
    skip_if_missing(None if shutil.which("npm") else "no npm: install Node.js 20 or newer")
    directory = compiled() / "scripts"
    directory.mkdir(exist_ok=True)
    for source in (script, *imported):
        copy = directory / source.name
        with replacing(copy, unique_temporary(copy)) as temporary:  # another test may be starting it
            shutil.copyfile(source, temporary)
    return ["node", str(directory / script.name)]


def link_packages(directory: Path) -> None:
    """Create a `node_modules` directory with the provider, and the packages of npm.py."""
    directory.mkdir()
    for package in node_modules().iterdir():
        (directory / package.name).symlink_to(package)
    (directory / "onevalue-provider").symlink_to(compiled())
