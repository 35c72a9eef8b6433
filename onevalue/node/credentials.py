"""Make `systemctl reload` either apply a changed credential or fail.

The node can read only the copies that systemd makes of the `LoadCredential=` files. systemd 252 refreshes the copies
before each `ExecReload=` command except the first. This behavior is undocumented, and other versions differ. So the
unit (deploy/onevalue.service) runs this module twice, as root, before it sends SIGHUP:

    systemctl cat UNIT | python -m onevalue.node.credentials before|after UNIT CREDENTIALS_DIRECTORY

`before` rejects changes that the node cannot apply while it runs. A rejection also prevents the refresh, so reloads
keep failing until a restart. `after` verifies that the refresh has happened.
"""

import re
import sys
from pathlib import Path

from onevalue.common.errors import ConfigError
from onevalue.common.secret_files import named
from onevalue.common.text_files import text_of
from onevalue.common.tokens import parse_tokens

TOKENS = "onevalue.tokens"  # the one credential that every node re-reads at SIGHUP
PLACEHOLDER = b"none"  # the credential that the unit supplies when its source file does not exist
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


def _is_current(copy: Path, source: Path) -> bool:
    """Return whether a restart would give the service the same credential; False if that cannot be verified."""
    expected = PLACEHOLDER if source.is_absolute() and not source.exists() else _content(source)
    return expected is not None and _content(copy) == expected


def _content(path: Path) -> bytes | None:
    try:
        return path.read_bytes()
    except OSError:
        return None


def check(unit: str, directory: Path, unit_text: str, *, is_refreshed: bool) -> str | None:
    """Return why the reload must fail; None if it may continue.

    Args:
        directory: the directory with systemd's copies of the credentials, as seen in the node's mount namespace.
        is_refreshed: whether systemd should have refreshed the copies by now.
    """
    if not unit_text:
        return f"cannot read {unit} to verify its credentials. Run: systemctl restart {unit}"
    sources = credential_sources(unit_text)
    outdated = {name: source for name, source in sources.items() if not _is_current(directory / name, source)}
    if TOKENS in outdated and not is_refreshed:
        try:
            with named(str(outdated[TOKENS])):
                parse_tokens(text_of(outdated[TOKENS].read_bytes(), "replace"))
        except ConfigError as error:
            return f"nothing was reloaded, and the old tokens are still valid: {error}"
        if _content(directory / TOKENS) != PLACEHOLDER:  # a node that started without tokens never reads any
            del outdated[TOKENS]
    if not outdated:
        return None
    paths = ", ".join(map(str, outdated.values()))
    return f"nothing was reloaded: the change to {paths} needs a restart. Run: systemctl restart {unit}"


if __name__ == "__main__":
    text = sys.stdin.buffer.read().decode(errors="surrogateescape")
    sys.exit(check(sys.argv[2], Path(sys.argv[3]), text, is_refreshed=sys.argv[1] == "after"))
