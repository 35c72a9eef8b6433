"""Build the Debian package, build/onevalue_VERSION_ARCHITECTURE.deb, for the Python that runs this script.

It packs a virtual environment with dpkg-deb; debhelper and dh-virtualenv would need more files and generate maintainer
scripts that nobody reviews. The package bundles its libraries because Debian's are too old.

Two builds of one commit are identical: the libraries are locked, and no file holds the time or directory of the build.
"""

import gzip
import math
import os
import re
import shutil
import subprocess
import sys
import tempfile
from importlib.metadata import distributions
from pathlib import Path

CLONE = Path(__file__).parents[1]
LOCK = CLONE / "deploy" / "requirements.lock"
PYTHON = Path(sys.executable).resolve()
"""The interpreter of this environment. Each host needs it at the same path."""

HIDDEN_DIRECTORIES = ("/home", "/root", "/tmp", "/var/tmp")  # by the unit's sandbox
HOME = "opt/onevalue"
"""The same path as in manual installations, so that their units and symlinks keep working."""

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


def output(*command: str | Path) -> str:
    try:
        done = subprocess.run(command, cwd=CLONE, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    except FileNotFoundError:
        sys.exit(f"{command[0]} is missing: install Debian's package")
    if done.returncode:
        sys.exit(f"{' '.join(map(str, command))}: {done.stderr or done.stdout}")
    return done.stdout


def make_reproducible() -> int:
    """Have all tools date their output by the last commit, and return that time."""
    os.umask(0o022)  # the service runs as another user and must be able to read the files
    os.environ["PYTHONHASHSEED"] = "0"
    if "SOURCE_DATE_EPOCH" not in os.environ:
        os.environ["SOURCE_DATE_EPOCH"] = output("git", "log", "-1", "--format=%ct").strip()
    return int(os.environ["SOURCE_DATE_EPOCH"])


def make_environment(root: Path, wheel: Path, commit_time: int) -> None:
    """Install the wheel and the locked libraries under `root`, with paths that are valid once `root` is /."""
    environment = root / HOME
    python = environment / "bin" / "python"
    output(PYTHON, "-m", "venv", "--without-pip", environment)
    pip = [sys.executable, "-m", "pip", "--disable-pip-version-check", "--python", python]
    install = [*pip, "install", "--quiet", "--no-compile", "--only-binary=:all:"]
    output(*install, "--require-hashes", "--requirement", LOCK)
    output(*install, "--no-deps", wheel)
    output(*pip, "check")  # fails if setup.py needs what the lock file lacks
    _remove_build_paths(root)

    # Create the bytecode and Twisted's plugin cache now, because the service cannot write them. Both count only if they
    # are newer than the sources, and dpkg-deb dates all newer files by the commit.
    for cache in list(environment.rglob("__pycache__")):
        shutil.rmtree(cache)
    for source in environment.rglob("*.py"):
        os.utime(source, (commit_time - 2, commit_time - 2))
    compile_all = [python, "-m", "compileall", "-q", "--invalidation-mode=timestamp"]
    output(*compile_all, "-s", root, "-p", "/", environment / "lib")
    output(python, environment / "bin" / "twistd", "--help")


def _remove_build_paths(root: Path) -> None:
    environment = root / HOME
    for file in [environment / "pyvenv.cfg", *(environment / "bin").iterdir()]:
        if not file.is_symlink():
            file.write_text(file.read_text().replace(f"{root}/", "/"))
    for origin in environment.glob("lib/*/site-packages/*/direct_url.json"):
        origin.unlink()
    for record in environment.glob("lib/*/site-packages/*/RECORD"):
        # The hash of a script covered the build path in its first line.
        text = re.sub(r"(?m)^(\.\./[^,]*),.*$", r"\1,,", record.read_text())
        record.write_text(re.sub(r"(?m)^.*/direct_url\.json,.*\n", "", text))


def _size_kib(root: Path) -> int:
    """Estimate the installed size as Debian's policy does. `du` would depend on the file system."""
    return sum(math.ceil(path.lstat().st_size / 1024) if path.is_file() else 1 for path in root.rglob("*"))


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


def add_documents(root: Path) -> None:
    """Add the changelog, and the licenses of OneValue and of each bundled library."""
    [libraries] = (root / HOME).glob("lib/*/site-packages")
    sections = [(CLONE / "LICENSE").read_text(), f"The package bundles these libraries in /{HOME}."]
    for library in sorted(distributions(path=[str(libraries)]), key=lambda library: library.name.lower()):
        if library.name == "onevalue":
            continue
        files = [file for file in library.files or () if re.match(r"LICEN[CS]E|COPYING|NOTICE", file.name)]
        texts = [file.read_text() for file in sorted(files)]
        declared = library.metadata.get("License-Expression") or library.metadata.get("License")
        if not (texts or declared):
            sys.exit(f"{library.name} has no license, so it cannot be bundled")
        sections += [f"{library.name} {library.version}\n{'-' * 72}", *(texts or [f"License: {declared}"])]
    put(root, "usr/share/doc/onevalue/copyright", "\n\n".join(map(str.strip, sections)) + "\n")
    changelog = gzip.compress((CLONE / "CHANGELOG.md").read_bytes(), mtime=0)
    (root / "usr/share/doc/onevalue/changelog.gz").write_bytes(changelog)


def debian_version(version: str) -> str:
    """Return the package's version. dpkg would sort 0.7.0.dev1 after 0.7.0, and sorts 0.7.0~dev1 before it."""
    return version.replace(".dev", "~dev")


def package_of_python() -> str | None:
    """Return the Debian package that has the interpreter; None if it was installed in another way."""
    found = subprocess.run(["dpkg-query", "--search", PYTHON], capture_output=True, text=True, check=False)
    return found.stdout.partition(":")[0] or None


def build_package(wheel: Path, directory: Path, commit_time: int) -> Path:
    """Build the package from OneValue's wheel, and return its path in `directory`."""
    if any(map(PYTHON.is_relative_to, HIDDEN_DIRECTORIES)):
        remedy = "Use a Python that is installed for all users: make clean deb PYTHON=/usr/local/bin/python3"
        sys.exit(f"the service could not run {PYTHON}. {remedy}")
    depends = ", ".join(filter(None, [package_of_python(), "libstdc++6"]))
    with tempfile.TemporaryDirectory() as temporary:
        root = Path(temporary) / "root"
        root.mkdir()
        make_environment(root, wheel, commit_time)
        for unit in ("onevalue.service", "onevalue.socket"):
            put(root, f"lib/systemd/system/{unit}", (CLONE / "deploy" / unit).read_text())
        add_documents(root)
        completion = output(root / HOME / "bin" / "python", root / HOME / "bin" / "onevalue", "completion", "bash")
        put(root, "usr/share/bash-completion/completions/onevalue", completion)
        (root / "usr/bin").mkdir()
        (root / "usr/bin/onevalue").symlink_to(f"/{HOME}/bin/onevalue")

        version = debian_version(wheel.name.split("-")[1])
        architecture = output("dpkg", "--print-architecture").strip()
        control = CONTROL.format(version=version, architecture=architecture, depends=depends, size_kib=_size_kib(root))
        put(root, "DEBIAN/control", control)
        add_scripts(root)
        put(root, "DEBIAN/interpreter", f"{PYTHON}\n")  # for preinst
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
