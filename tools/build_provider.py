"""Build the npm package `onevalue-provider` from client/node, and print the path of its tarball in build/.

`make provider` installs nothing, so this script needs only the standard library, and runs on Debian's Python too.
"""

import fcntl
import hashlib
import json
import runpy
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

CLONE = Path(__file__).parents[1]
SOURCE = CLONE / "client" / "node"
SOURCE_PATTERNS = ("*.json", "LICENSE", "README.md", "src/*.ts")
NPM_TIME_MAX_S = 600


def npm(*arguments: str | Path, cwd: Path) -> str:
    """Run npm, and return its output."""
    if shutil.which("npm") is None:
        sys.exit("The provider for Node.js needs npm, and Node.js 26 or newer")
    command = ["npm", "--loglevel=error", "--no-audit", "--no-fund", "--prefer-offline", *map(str, arguments)]
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=False, timeout=NPM_TIME_MAX_S)
    if done.returncode:
        raise RuntimeError(f"npm {arguments[0]} failed in {cwd}:\n{done.stdout}{done.stderr}")
    return done.stdout


def compiled(source: Path = SOURCE) -> Path:
    """Return a compiled copy of the package with its locked dependencies.

    A script in that directory can import the package by its name.
    """
    sources = sorted(path for pattern in SOURCE_PATTERNS for path in source.glob(pattern))
    digest = hashlib.sha256(b"".join(path.read_bytes() for path in sources)).hexdigest()[:8]
    directory = CLONE / "build" / "provider" / digest
    (directory / "src").mkdir(parents=True, exist_ok=True)
    with (directory / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (directory / "built").exists():
            for path in sources:
                shutil.copyfile(path, directory / path.relative_to(source))
            npm("ci", "--ignore-scripts", cwd=directory)
            npm("run", "prepare", cwd=directory)
            (directory / "built").touch()
    return directory


def pack(destination: Path) -> Path:
    """Write the tarball into a directory. Its version is that of the Python packages, in npm's spelling."""
    version = runpy.run_path(str(CLONE / "onevalue/common/version.py"))["version_of"](CLONE)
    manifest = json.loads((SOURCE / "package.json").read_bytes())
    manifest["version"] = version.replace(".dev", "-dev.").replace("+", ".")
    del manifest["scripts"], manifest["devDependencies"]
    destination.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as temporary:
        package = Path(temporary)
        shutil.copytree(compiled() / "dist", package / "dist")
        for name in ("LICENSE", "README.md"):
            shutil.copyfile(SOURCE / name, package / name)
        (package / "package.json").write_text(json.dumps(manifest, indent=2) + "\n", encoding="utf-8")
        return destination / npm("pack", "--pack-destination", destination.resolve(), cwd=package).strip()


if __name__ == "__main__":
    print(pack(CLONE / "build"))
