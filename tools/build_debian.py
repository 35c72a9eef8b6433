"""Build the Debian package, build/onevalue_VERSION_ARCHITECTURE.deb, for Debian 12 and Python 3.11.

It packs a virtual environment with dpkg-deb; debhelper and dh-virtualenv would need more files and generate maintainer
scripts that nobody reviews. The package bundles its libraries because Debian's are too old.
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

CLONE = Path(__file__).parents[1]
PYTHON = "/usr/bin/python3"
HOME = "opt/onevalue"
"""The same path as in manual installations, so that their units and symlinks keep working."""

CONTROL = """\
Package: onevalue
Version: {version}
Architecture: {architecture}
Maintainer: The OneValue developers <root@localhost>
Installed-Size: {size_kib}
Depends: python3 (>= 3.11), python3 (<< 3.12), libstdc++6
Section: database
Priority: optional
Description: one JSON value, the same on every host of a fleet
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


def make_environment(root: Path, wheel: Path) -> None:
    """Install the wheel and its dependencies under `root`, with paths that are valid once `root` is /."""
    environment = root / HOME
    python = environment / "bin" / "python"
    output(PYTHON, "-m", "venv", "--without-pip", environment)
    pip = [sys.executable, "-m", "pip", "--disable-pip-version-check", "--python", python]
    output(*pip, "install", "--quiet", "--no-compile", wheel)
    for file in [environment / "pyvenv.cfg", *(environment / "bin").iterdir()]:
        if not file.is_symlink():
            file.write_text(file.read_text().replace(f"{root}/", "/"))
    for record in environment.glob("lib/*/site-packages/*/direct_url.json"):
        record.unlink()  # contains the build path
    # Create the bytecode and Twisted's plugin cache now, because the service cannot write them.
    output(python, "-m", "compileall", "-q", "-s", root, "-p", "/", environment / "lib")
    output(python, environment / "bin" / "twistd", "--help")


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


def main() -> None:
    python = output(PYTHON, "--version").strip()
    if not python.startswith("Python 3.11."):
        sys.exit(f"{PYTHON} is {python}. The package is for Debian 12 and its Python 3.11: build it there")
    os.umask(0o022)  # the service runs as another user and must be able to read these files
    with tempfile.TemporaryDirectory() as directory:
        root = Path(directory) / "root"
        root.mkdir()
        output(sys.executable, "-m", "build", "--outdir", directory, ".")
        (wheel,) = Path(directory).glob("*.whl")
        make_environment(root, wheel)
        for unit in ("onevalue.service", "onevalue.socket"):
            put(root, f"lib/systemd/system/{unit}", (CLONE / "deploy" / unit).read_text())
        put(root, "usr/share/doc/onevalue/copyright", (CLONE / "LICENSE").read_text())
        completion = output(root / HOME / "bin" / "python", root / HOME / "bin" / "onevalue", "completion", "bash")
        put(root, "usr/share/bash-completion/completions/onevalue", completion)
        (root / "usr/bin").mkdir()
        (root / "usr/bin/onevalue").symlink_to(f"/{HOME}/bin/onevalue")

        version, architecture = wheel.name.split("-")[1], output("dpkg", "--print-architecture").strip()
        size_kib = output("du", "-sk", root).split()[0]
        put(root, "DEBIAN/control", CONTROL.format(version=version, architecture=architecture, size_kib=size_kib))
        add_scripts(root)
        package = CLONE / "build" / f"onevalue_{version}_{architecture}.deb"
        package.parent.mkdir(exist_ok=True)
        output("dpkg-deb", "--root-owner-group", "--build", root, package)
        print(package.relative_to(CLONE))


if __name__ == "__main__":
    main()
