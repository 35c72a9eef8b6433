"""Detect the packages `onevalue` and `onevalue-client` in one environment.

Both own the client's files, so removing either package breaks the other. If their versions differ, a node may also run
modules of both. The check must precede the import of any of those, so this module imports none.
"""

import sys
from functools import cache
from pathlib import Path

PACKAGE = Path(__file__).parents[1]


@cache  # `onevalue run` checks as a command, and again as a node
def check_installation(package: Path = PACKAGE) -> None:
    """Exit if `onevalue-client` has overwritten files of another version. Otherwise warn if both are installed.

    Only the command and the node call this. The client's files always have one version, so programs keep working.
    """
    client_version = _installed_version("onevalue_client", package.parent)
    if client_version is None:
        return
    full_version = _installed_version("onevalue", package.parent)
    if full_version is None:
        return
    message = (
        f"onevalue {full_version} and onevalue-client {client_version} are both installed in {package.parent}, "
        "and share files, so removing or upgrading one breaks the other. Remove both:\n"
        f"  {sys.executable} -m pip uninstall onevalue onevalue-client\n"
        "Then install only onevalue, which includes the client. If your project depends on onevalue-client, "
        "install only that, and get the command with `pipx install` or `uv tool install`.\n"
        "In a uv project: uv remove --dev onevalue && uv sync --reinstall-package onevalue-client"
    )
    if client_version != full_version and _last_installed_version(package) != full_version:
        sys.exit(f"onevalue: {message}")
    sys.stderr.write(f"onevalue: warning: {message}\n")


def _installed_version(distribution: str, directory: Path) -> str | None:
    """Read a version from the name of its metadata directory. `importlib.metadata` would slow down every command."""
    for metadata in directory.glob(f"{distribution}-*.dist-info"):
        return metadata.stem.partition("-")[2]
    return None


def _last_installed_version(package: Path) -> str | None:
    """Read the version file that both packages own (`version.RECORD`)."""
    try:
        return (package / "VERSION").read_text(encoding="ascii").strip()
    except OSError:
        return None
