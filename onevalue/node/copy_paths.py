"""Where the value file and the value folder may be: beside nothing that they would replace."""

import os
import stat
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from onevalue.common.errors import ConfigError
from onevalue.common.logs import reason
from onevalue.node.option import Option


def check_path(text: str) -> Path:
    """Return the absolute path that `text` names, if a file is there or can be made there.

    Raises:
        ValueError: no file can be there. The message continues a sentence that begins with the path.
    """
    with _reasons_named():
        path = _beside_others(text)
        place = end_of_link(path)
        if _is_folder(place):
            raise ValueError("is a folder. Name a file in it")
        if not _is_folder(place.parent):
            raise ValueError(f"is a link to {place}, and {place.parent} is no folder. Make it, or name another")
        if os.path.lexists(place) and not place.is_file():
            raise ValueError("is no regular file, and would be replaced. Name another")
    return path


def check_folder(text: str) -> Path:
    """Return the absolute path that `text` names, if a folder is there or can be made there. Raise as `check_path`."""
    with _reasons_named():
        path = _beside_others(text)
        if os.path.lexists(path) and not _is_folder(path):
            raise ValueError("is no folder. Name another")
    return path


def end_of_link(path: Path) -> Path:
    """Return the file to which a link leads; the path itself if no link is there."""
    return Path(os.path.realpath(path)) if path.is_symlink() else path


def _beside_others(text: str) -> Path:
    path = Path(text).absolute()  # a daemon changes its working directory
    if not _is_folder(path) and not _is_folder(path.parent):
        raise ValueError(f"cannot be there: {path.parent} is no folder. Make it, or name another")
    return path


def _is_folder(path: Path) -> bool:
    """Raise OSError if the system does not let us look. `Path.is_dir` returns False then, from Python 3.14 on."""
    try:
        return stat.S_ISDIR(path.stat().st_mode)
    except (FileNotFoundError, NotADirectoryError):
        return False


@contextmanager
def _reasons_named() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise ValueError(f"cannot be looked at: {reason(error)}. Let the user that runs onevalue do so") from None


def check_copies(file: Path | None, folder: Path | None, data_dir: Path | None) -> None:
    """Raise ConfigError if the value file or folder would be in the way of the journal, or of each other."""
    for option, path in (("value-file", file), ("value-dir", folder)):
        if path and data_dir and data_dir.resolve() in {path.resolve(), path.resolve().parent, path.parent.resolve()}:
            raise ConfigError(
                f"--{option}: {str(path)!r} is in the data folder, which is the node's alone. Name another"
            )
    if file and folder:
        place, members = file.resolve(), folder.resolve()
        # A file beside those of the members is fine. Names that begin with two dots are the folder's own.
        if place == members or (members in place.parents and place.relative_to(members).parts[0].startswith("..")):
            raise ConfigError(f"--value-file: {str(file)!r} belongs to --value-dir. Name another")


def refuse_overwriting(texts: Mapping[str, str], options: Mapping[str, Option]) -> None:
    """Refuse a value file that another option names, too: the value would replace tokens, keys or the schema."""
    if "value_file" not in texts:
        return
    target = Path(texts["value_file"])
    for field, text in texts.items():
        named = [text] if options[field].usage.endswith(" FILE") and field != "value_file" else []
        if field == "http":  # a description may have files: ssl:8443:certKey=cert.pem:privateKey=key.pem
            named = [part.partition("=")[2] for part in text.split(":")]
        if target.exists() and any(path.exists() and path.samefile(target) for path in map(Path, named)):
            raise ConfigError(f"--value-file: {str(target)!r} is the file of --{options[field].name}. Name another")
