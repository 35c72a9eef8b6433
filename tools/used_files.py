"""Find the files of the repository that its pages use, which the sdist must contain."""

import posixpath
import re
import subprocess
from pathlib import Path


def used_files(clone: Path) -> set[str]:
    """Return the pages, the makefiles that they run, and every file, directory or module that one of those names."""
    tracked = subprocess.check_output(["git", "ls-files"], cwd=clone, text=True).splitlines()
    pages = [name for name in tracked if name.endswith(".md")]
    named = set()
    for page in (*pages, "Makefile", "tools/targets.mk"):
        named.add(page)
        named |= _possible_paths((clone / page).read_text(encoding="utf-8"), posixpath.dirname(page))
    return {name for name in tracked if _is_within(name, named)}


def _possible_paths(text: str, directory: str) -> set[str]:
    """Read each word as a path from the root, a link from `directory`, and a module. Most name nothing."""
    paths = set()
    for word in re.findall(r"[\w./-]*\w", text):
        module = word.replace(".", "/")
        paths |= {posixpath.normpath(word), posixpath.normpath(posixpath.join(directory, word)), module, f"{module}.py"}
    return paths


def _is_within(file: str, paths: set[str]) -> bool:
    return file in paths or any(parent.as_posix() in paths for parent in Path(file).parents)
