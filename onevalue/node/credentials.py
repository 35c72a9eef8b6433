"""Make `systemctl reload` fail when a credential of the service is out of date.

systemd copies each `LoadCredential=` file when the service starts, and the node can read only that copy. Without this
check a reload would re-read the copy and succeed, and a revoked token would keep working. The unit runs this module as
root (dist/onevalue.service):

    systemctl cat UNIT | python -m onevalue.node.credentials UNIT CREDENTIALS_DIRECTORY
"""

import filecmp
import re
import sys
from pathlib import Path

PLACEHOLDER = b"none"
"""The credential that the unit supplies when its source file does not exist."""

_SETTING = re.compile(r"^[ \t]*LoadCredential(?:Encrypted)?[ \t]*=(.*)$", re.MULTILINE)


def credential_sources(unit_text: str) -> dict[str, Path]:
    """Return the source file of each credential in a unit and its drop-ins, by credential name.

    As in systemd, a later setting replaces an earlier one of the same name, and an empty one clears the list.
    """
    sources: dict[str, Path] = {}
    for setting in _SETTING.findall(unit_text):
        name, _, source = setting.strip().partition(":")
        if name:
            sources[name] = Path(source or name)
        else:
            sources.clear()
    return sources


def is_current(copy: Path, source: Path) -> bool:
    """Return whether a restart would give the service the same credential. If that cannot be verified, return False."""
    try:
        if source.is_absolute() and not source.exists():
            return copy.read_bytes() == PLACEHOLDER
        return filecmp.cmp(copy, source, shallow=False)
    except OSError:
        return False


def check(unit: str, directory: Path, unit_text: str) -> str | None:
    """Return an error message that names the outdated credentials in `directory`; None if all are current."""
    if not unit_text:
        return f"cannot read {unit} to verify its credentials. Run: systemctl restart {unit}"
    sources = credential_sources(unit_text)
    outdated = [str(source) for name, source in sources.items() if not is_current(directory / name, source)]
    if not outdated:
        return None
    return (
        f"changes to {', '.join(outdated)} are NOT in effect: systemd passes credentials to the node only when it"
        f" starts. Run: systemctl restart {unit}"
    )


if __name__ == "__main__":
    sys.exit(check(sys.argv[1], Path(sys.argv[2]), sys.stdin.buffer.read().decode(errors="surrogateescape")))
