"""The files that `init` creates. An existing file is never changed."""

import os
import secrets
from dataclasses import dataclass
from pathlib import Path

from onevalue.cli.connection_options import read_token_file, token_in
from onevalue.cli.subcommand import CommandError
from onevalue.common.files.atomic import creating, make_directory, sync_name

KEY_SIZE = 32  # AES-256
TOKEN_SIZE = 32
PUBLIC_MODE = 0o644  # the service, proxies and Prometheus read certificates as other users

SERVICE_DIRECTORY = Path("/etc")  # where deploy/onevalue.service looks for both files

TOKENS = """\
# This token allows writing any key, sending events and removing nodes. A name at the end of its line
# is recorded as the author of each write.
write {write}
# This token is for programs. It allows only reading.
read {read}
"""


@dataclass(frozen=True, slots=True)
class Files:
    key: Path
    tokens: Path
    admin_token: Path
    read_token: Path
    certificate: Path
    tls_key: Path
    ca: Path
    drop_in: Path

    @classmethod
    def inside(cls, directory: Path) -> Files:
        return cls(
            key=directory / "onevalue.key",
            tokens=directory / "onevalue.tokens",
            admin_token=directory / "onevalue-admin.token",
            read_token=directory / "onevalue-read.token",
            certificate=directory / "onevalue.crt",
            tls_key=directory / "onevalue.tls-key",
            ca=directory / "onevalue.ca.pem",
            drop_in=directory / "systemd/system/onevalue.service.d/production.conf",
        )


def new_key() -> bytes:
    return secrets.token_bytes(KEY_SIZE)


def create_tokens(files: Files) -> dict[Path, bool]:
    """Create the clients' tokens, and the nodes' file with their digests.

    If that file exists, create nothing: the tokens themselves may have moved to a password manager.
    """
    if exists(files.tokens):
        return {files.tokens: False}
    made = {path: create_token(path) for path in (files.admin_token, files.read_token)}
    text = TOKENS.format(write=digest_entry(files.admin_token), read=digest_entry(files.read_token))
    made[files.tokens] = create(files.tokens, text)  # last, so that an interruption leaves no digest without its token
    return made


def create_token(path: Path) -> bool:
    return create(path, f"{secrets.token_hex(TOKEN_SIZE)}\n")


def digest_entry(path: Path) -> str:
    from onevalue.common.security.tokens import DIGEST_PREFIX  # noqa: PLC0415  # it loads Twisted

    return DIGEST_PREFIX + digest_of(path).hex()


def digest_of(path: Path) -> bytes:
    from onevalue.common.security.secret_files import named  # noqa: PLC0415  # it loads Twisted
    from onevalue.common.security.tokens import parse_tokens  # noqa: PLC0415

    with named(str(path), ". Or move the file away"):
        [digest] = parse_tokens(f"write {token_in(read_token_file(path), writes=True) or ''}").rights
    return digest


def exists(path: Path) -> bool:
    return os.path.exists(path)  # noqa: PTH110  # Path.exists raises if access is denied


def create(path: Path, text: str, *, is_public: bool = False) -> bool:
    """Create a file, by default only for its owner. If it already exists, leave it and return False."""
    try:
        if path.exists():
            return False
        make_directory(path.parent, must_sync=False)
        with creating(path) as file:
            file.write(text.encode())
        if is_public:
            path.chmod(PUBLIC_MODE)
        sync_name(path)
    except OSError as error:
        raise CommandError(f"cannot create {path}: {error.strerror}. Choose another directory with --dir") from None
    return True
