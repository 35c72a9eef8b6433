"""Validate the paths of the value file and value directory, so that they cannot overwrite anything else."""

import os
import stat
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from itertools import product
from pathlib import Path

from onevalue.common.errors import OptionError
from onevalue.common.monitoring.log_text import reason
from onevalue.node.options.declarations import Option


def check_path(text: str) -> Path:
    """Return the absolute path for `text`, if a file exists or can be created there.

    Raises:
        ValueError: the path is unusable. The caller puts the path in front of the message.
    """
    with _explaining_os_errors():
        path = _absolute_path(text)
        target = resolve_link(path)
        if _is_directory(target):
            raise ValueError("is a directory. Specify a file")
        if not _is_directory(target.parent):
            raise ValueError(f"is a link to {target}, but the directory {target.parent} does not exist. Create it")
        if os.path.lexists(target) and not target.is_file():
            raise ValueError("is not a regular file, and would be replaced. Choose another path")
    return path


def check_appended_path(text: str) -> Path:
    """Like `check_path`, but also accept a pipe or a terminal, which appending does not replace."""
    path = Path(text).absolute()
    with _explaining_os_errors():
        if path.is_fifo() or path.is_char_device():
            return path
    return check_path(text)


def check_directory(text: str) -> Path:
    """Return the absolute path for `text`. Raise ValueError unless a directory exists or can be created there."""
    with _explaining_os_errors():
        path = _absolute_path(text)
        if os.path.lexists(path) and not _is_directory(path):
            raise ValueError("is not a directory. Choose another path")
    return path


def resolve_link(path: Path) -> Path:
    return Path(os.path.realpath(path)) if path.is_symlink() else path


def _absolute_path(text: str) -> Path:
    path = Path(text).absolute()  # a daemon changes its working directory
    if not _is_directory(path) and not _is_directory(path.parent):
        raise ValueError(f"cannot be created: {path.parent} is not a directory. Create it, or choose another path")
    return path


def _is_directory(path: Path) -> bool:
    """Return whether a path is a directory. Unlike `Path.is_dir`, raise OSError if access is denied."""
    try:
        return stat.S_ISDIR(path.stat().st_mode)
    except FileNotFoundError, NotADirectoryError:
        return False


@contextmanager
def _explaining_os_errors() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise ValueError(f"cannot be accessed: {reason(error)}. Check the permissions of the node's user") from None


def check_copies(files: Mapping[str, Path | None], directory: Path | None, data_dir: Path | None) -> None:
    """Raise ConfigError if the files, by option, or the directory would collide with the journal or each other."""
    taken: dict[Path, str] = {}
    for option, path in {"value-dir": directory, **files}.items():
        if path is None:
            continue
        target = path.resolve()
        if data_dir and data_dir.resolve() in {target, target.parent, path.parent.resolve()}:
            raise OptionError(
                f"--{option}", f"{str(path)!r} is inside the data directory, which is reserved. Choose another path"
            )
        for root, other in taken.items():
            # A file may sit next to the per-key files, but names that start with two dots are reserved.
            if target == root or (root in target.parents and target.relative_to(root).parts[0].startswith("..")):
                raise OptionError(f"--{option}", f"{str(path)!r} collides with --{other}. Choose another path")
        taken[target] = option


def refuse_overwriting(given: Mapping[str, str], options: Mapping[str, Option]) -> None:
    """Reject an output file that another option also names, since it would overwrite tokens, keys or the schema."""
    outputs = sorted(given.keys() & {"value_file", "flags_file", "audit_file"})
    for output, (field, text) in product(outputs, given.items()):
        target = Path(given[output])
        named = [text] if options[field].usage.endswith(" FILE") and field != output else []
        if field in {"http", "flagd", "ofrep_public"}:  # a description can name files: ssl:8443:certKey=cert.pem
            named = [part.partition("=")[2] for part in text.split(":")]
        if target.exists() and any(path.exists() and path.samefile(target) for path in map(Path, named)):
            other = options[field].name
            raise OptionError(f"--{options[output].name}", f"{str(target)!r} would overwrite the file of --{other}")
