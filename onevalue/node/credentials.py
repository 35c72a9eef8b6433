"""Make `systemctl reload` either apply a changed credential or fail.

The node can read only the copies that systemd makes of the `LoadCredential=` files. systemd 252 refreshes the copies
before each `ExecReload=` command except the first. That is undocumented, and systemd 257 never refreshes them. So the
unit (deploy/onevalue.service) runs this module twice, as root, before it sends SIGHUP:

    systemctl cat UNIT | python -m onevalue.node.credentials before|after UNIT CREDENTIALS_DIRECTORY

`before` rejects changes that the node cannot apply while it runs. A rejection also prevents the refresh, so reloads
keep failing until a restart. `after` verifies that the refresh has happened. If systemd has not refreshed the tokens,
`after` makes its own copy, which the node prefers until it stops.
"""

import os
import re
import sys
from pathlib import Path

from onevalue.common.errors import ConfigError
from onevalue.common.files.atomic import creating, replacing
from onevalue.common.security.secret_files import named
from onevalue.common.security.tokens import parse_tokens
from onevalue.common.text.decoding import decode_text

TOKENS = "onevalue.tokens"  # the one credential that every node re-reads at SIGHUP
PLACEHOLDER = b"none"  # the credential that the unit supplies when its source file does not exist
RUN_DIRECTORY = Path("/run")  # in memory, and only root can create files there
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


def _own_copy() -> Path:
    """Return the path of our copy of the tokens. Each start has a new INVOCATION_ID, so no node reads a stale copy."""
    return RUN_DIRECTORY / f"onevalue-{os.environ.get('INVOCATION_ID')}.tokens"


def _copy_in_use(credential: Path) -> Path:
    if credential.name == TOKENS and _own_copy().exists():
        return _own_copy()
    return credential


def path_to_reload(token_file: Path) -> Path:
    """Return the path from which a running node rereads its `--token-file`."""
    if str(token_file.parent) == os.environ.get("CREDENTIALS_DIRECTORY"):
        return _copy_in_use(token_file)
    return token_file


def _hand_over(tokens: bytes, user: int) -> None:
    """Write a copy of the tokens that only the node's user can read."""
    with replacing(_own_copy()) as temporary, creating(temporary) as file:
        file.write(tokens)
        os.fchown(file.fileno(), user, -1)


def _is_current(copy: Path, source: Path) -> bool:
    """Return whether a restart would give the service the same credential; False if that cannot be verified."""
    expected = PLACEHOLDER if source.is_absolute() and not source.exists() else _content(source)
    return expected is not None and _content(_copy_in_use(copy)) == expected


def _content(path: Path) -> bytes | None:
    try:
        return path.read_bytes()
    except OSError:
        return None


def check(unit: str, directory: Path, unit_text: str, *, is_refreshed: bool, user: int = -1) -> str | None:
    """Return why the reload must fail; None if it may continue.

    Args:
        directory: the directory with systemd's copies of the credentials, as seen in the node's mount namespace.
        is_refreshed: whether systemd should have refreshed the copies by now. If so, copy the tokens that it missed.
        user: the node's user, if it differs from that of this process.
    """
    if not unit_text:
        return f"cannot read {unit} to verify its credentials. Run: systemctl restart {unit}"
    sources = credential_sources(unit_text)
    outdated = {name: source for name, source in sources.items() if not _is_current(directory / name, source)}
    if TOKENS in outdated:
        try:
            with named(str(outdated[TOKENS])):
                tokens = outdated[TOKENS].read_bytes()
                parse_tokens(decode_text(tokens, "replace"))
        except ConfigError as error:
            return f"nothing was reloaded, and the old tokens are still valid: {error}"
        if _content(directory / TOKENS) != PLACEHOLDER:  # a node that started without tokens never reads any
            del outdated[TOKENS]
            if is_refreshed and not outdated:
                try:
                    _hand_over(tokens, user)
                except OSError as error:
                    return f"nothing was reloaded: cannot copy the tokens: {error}. Run: systemctl restart {unit}"
    if not outdated:
        return None
    paths = ", ".join(map(str, outdated.values()))
    return f"nothing was reloaded: the change to {paths} needs a restart. Run: systemctl restart {unit}"


if __name__ == "__main__":
    text = sys.stdin.buffer.read().decode(errors="surrogateescape")
    node_user = Path("/proc", os.environ["MAINPID"]).stat().st_uid
    sys.exit(check(sys.argv[2], Path(sys.argv[3]), text, is_refreshed=sys.argv[1] == "after", user=node_user))
