"""Build the Debian package, build/onevalue_VERSION_ARCHITECTURE.deb.

It packs a virtual environment with dpkg-deb; debhelper and dh-virtualenv would need more files and generate maintainer
scripts that nobody reviews. The package bundles Python and its libraries because Debian's are too old.

Two builds of one commit are identical: all that it bundles is locked, and no file holds the time or directory of the
build.
"""

import gzip
import math
import os
import re
import shutil
import sys
import tempfile
from collections.abc import Iterator
from importlib.metadata import distributions
from pathlib import Path

from tools import bundled_python
from tools.bundled_python import Component
from tools.commands import CLONE, output

LOCK = CLONE / "deploy" / "requirements.lock"
HOME = "opt/onevalue"
"""The same path as in manual installations, so that their units and symlinks keep working."""

PYTHON_HOME = f"{HOME}/python"
DEPENDS = ", ".join(sorted([*bundled_python.DEBIAN_PACKAGES, "libstdc++6"]))

CONTROL = """\
Package: onevalue
Version: {version}
Architecture: {architecture}
Maintainer: The OneValue developers <root@localhost>
Installed-Size: {size_kib}
Depends: {depends}
Section: database
Priority: optional
Description: distributed one-value database for feature flags, kill switches and settings
 Each host runs a node and reads its own copy. Anybody may write on any host, and
 all hosts have the new value within milliseconds, with no server to run.
"""


def make_reproducible() -> int:
    """Have all tools date their output by the last commit, and return that time."""
    os.umask(0o022)  # the service runs as another user and must be able to read the files
    os.environ["PYTHONHASHSEED"] = "0"
    if "SOURCE_DATE_EPOCH" not in os.environ:
        os.environ["SOURCE_DATE_EPOCH"] = output("git", "log", "-1", "--format=%ct").strip()
    return int(os.environ["SOURCE_DATE_EPOCH"])


def make_environment(root: Path, wheel: Path, commit_time: int) -> None:
    """Install the wheel and the locked libraries in a virtual environment of the Python under `root`."""
    environment = root / HOME
    python = environment / "bin" / "python"
    output(root / PYTHON_HOME / "bin" / f"python{bundled_python.VERSION}", "-m", "venv", "--without-pip", environment)
    pip: list[str | Path] = [sys.executable, "-m", "pip", "--disable-pip-version-check", "--python", python]
    install = [*pip, "install", "--quiet", "--no-compile", "--only-binary=:all:"]
    output(*install, "--require-hashes", "--requirement", LOCK)
    output(*install, "--no-deps", wheel)
    output(*pip, "check")  # fails if setup.py needs what the lock file lacks

    # Create the bytecode and Twisted's plugin cache now, because the service cannot write them. Both count only if they
    # are newer than the sources, and dpkg-deb dates all newer files by the commit.
    for cache in list(environment.rglob("__pycache__")):
        shutil.rmtree(cache)
    for source in environment.rglob("*.py"):
        os.utime(source, (commit_time - 2, commit_time - 2))
    compile_all: list[str | Path] = [python, "-B", "-m", "compileall", "-q", "-f", "--invalidation-mode=timestamp"]
    output(*compile_all, "-s", root, "-p", "/", environment / "lib", root / PYTHON_HOME / "lib")
    output(python, environment / "bin" / "twistd", "--help")


def _remove_build_paths(root: Path) -> None:
    """Make all paths valid once `root` is /. Until then, the environment cannot run."""
    environment = root / HOME
    for file in [environment / "pyvenv.cfg", *(environment / "bin").iterdir()]:
        if file.is_symlink():
            target = str(file.readlink()).replace(f"{root}/", "/")
            file.unlink()
            file.symlink_to(target)
        else:
            file.write_text(file.read_text().replace(f"{root}/", "/"))
    for origin in environment.glob("lib/*/site-packages/*/direct_url.json"):
        origin.unlink()
    for record in environment.glob("lib/*/site-packages/*/RECORD"):
        # The hash of a script covered the build path in its first line.
        text = re.sub(r"(?m)^(\.\./[^,]*),.*$", r"\1,,", record.read_text())
        record.write_text(re.sub(r"(?m)^.*/direct_url\.json,.*\n", "", text))


def _size_kib(root: Path) -> int:
    """Estimate the installed size as Debian's policy does. `du` would depend on the file system."""
    sizes = (path.stat().st_size if path.is_file(follow_symlinks=False) else 1 for path in root.rglob("*"))
    return sum(math.ceil(size / 1024) for size in sizes)


def put(root: Path, path: str, text: str, mode: int = 0o644) -> None:
    file = root / path
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)
    file.chmod(mode)


def add_scripts(root: Path) -> None:
    """Add the maintainer scripts, and the template from which postinst creates /etc/default/onevalue."""
    source = CLONE / "deploy" / "debian"
    put(root, "usr/share/onevalue/default", (source / "default").read_text())
    for script in ("preinst", "postinst", "prerm", "postrm"):
        put(root, f"DEBIAN/{script}", (source / script).read_text(), 0o755)


def _libraries(root: Path) -> Iterator[Component]:
    [libraries] = (root / HOME).glob("lib/*/site-packages")
    for library in sorted(distributions(path=[str(libraries)]), key=lambda library: library.name.lower()):
        if library.name == "onevalue":
            continue
        files = [file for file in library.files or () if re.match(r"LICEN[CS]E|COPYING|NOTICE", file.name)]
        declared = library.metadata.get("License-Expression") or library.metadata.get("License")
        yield Component(library.name, library.version, declared, [file.read_text() for file in sorted(files)])


def add_documents(root: Path, components: list[Component]) -> None:
    """Add the changelog, and the licenses of OneValue and of all that it bundles."""
    sections = [(CLONE / "LICENSE").read_text(), f"The package bundles this software in /{HOME}."]
    for component in components:
        if not (component.license_texts or component.declared_license):
            sys.exit(f"{component.name} has no license, so it cannot be bundled")
        sections.append(f"{component.name} {component.version}\n{'-' * 72}")
        sections += component.license_texts or [f"License: {component.declared_license}"]
    put(root, "usr/share/doc/onevalue/copyright", "\n\n".join(map(str.strip, sections)) + "\n")
    changelog = gzip.compress((CLONE / "CHANGELOG.md").read_bytes(), mtime=0)
    (root / "usr/share/doc/onevalue/changelog.gz").write_bytes(changelog)


def debian_version(version: str) -> str:
    """Return the package's version. dpkg would sort 0.7.0.dev1 after 0.7.0, and sorts 0.7.0~dev1 before it."""
    return version.replace(".dev", "~dev")


def build_package(wheel: Path, directory: Path, commit_time: int) -> Path:
    """Build the package from OneValue's wheel, and return its path in `directory`."""
    with tempfile.TemporaryDirectory() as temporary:
        root = Path(temporary) / "root"
        interpreter = bundled_python.install(root / PYTHON_HOME, Path("/", PYTHON_HOME), Path(temporary, "conda"))
        make_environment(root, wheel, commit_time)
        for unit in ("onevalue.service", "onevalue.socket"):
            put(root, f"lib/systemd/system/{unit}", (CLONE / "deploy" / unit).read_text())
        add_documents(root, [*interpreter, *_libraries(root)])
        completion = output(root / HOME / "bin" / "python", root / HOME / "bin" / "onevalue", "completion", "bash")
        put(root, "usr/share/bash-completion/completions/onevalue", completion)
        _remove_build_paths(root)
        (root / "usr/bin").mkdir()
        (root / "usr/bin/onevalue").symlink_to(f"/{HOME}/bin/onevalue")

        version = debian_version(wheel.name.split("-")[1])
        architecture = output("dpkg", "--print-architecture").strip()
        control = CONTROL.format(version=version, architecture=architecture, depends=DEPENDS, size_kib=_size_kib(root))
        put(root, "DEBIAN/control", control)
        add_scripts(root)
        package = directory / f"onevalue_{version}_{architecture}.deb"
        directory.mkdir(exist_ok=True)
        output("dpkg-deb", "--root-owner-group", "--build", root, package)
    return package


def main() -> None:
    commit_time = make_reproducible()
    with tempfile.TemporaryDirectory() as directory:
        output(sys.executable, "-m", "build", "--outdir", directory, ".")
        (wheel,) = Path(directory).glob("*.whl")
        print(build_package(wheel, CLONE / "build", commit_time).relative_to(CLONE))


if __name__ == "__main__":
    main()
