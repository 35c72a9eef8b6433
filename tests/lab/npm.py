"""JavaScript clients from npm, installed once next to the Python environment."""

import hashlib
import shutil
import subprocess
import sys
import tempfile
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path

from tests.support.skips import skip_if_missing

PACKAGES = (
    "@openfeature/server-sdk@1.23.0",
    "@openfeature/ofrep-provider@0.1.3",
    "@openfeature/flagd-provider@0.16.1",
    "@openfeature/web-sdk@1.10.0",
    "@openfeature/ofrep-web-provider@0.4.3",
    "@opentelemetry/api@1.10.0",
    "@opentelemetry/sdk-logs@3.2.0",
    "express@5.3.0",
    "ioredis@6.2.0",
    "prom-client@15.1.3",
    "redis@6.4.0",
)
WEB_IMPORTS = """<!doctype html>
<script type="importmap">{"imports": {
  "@openfeature/core": "/node_modules/@openfeature/core/dist/esm/index.js",
  "@openfeature/web-sdk": "/node_modules/@openfeature/web-sdk/dist/esm/index.js",
  "@openfeature/ofrep-core":
    "/node_modules/@openfeature/ofrep-web-provider/node_modules/@openfeature/ofrep-core/index.esm.js",
  "@openfeature/ofrep-web-provider": "/node_modules/@openfeature/ofrep-web-provider/index.esm.js"
}}</script>
"""
"""The start of a page that imports OpenFeature's modules from /node_modules."""

INSTALL_TIME_MAX_S = 600


def node_modules() -> Path:
    """Return the directory of the installed packages. Skip the test if they cannot be installed."""
    directory = Path(sys.prefix) / f"npm-{hashlib.sha256(' '.join(PACKAGES).encode()).hexdigest()[:8]}"
    if not directory.exists():
        _install(directory)
    return directory / "node_modules"


def _install(directory: Path) -> None:
    npm = shutil.which("npm")
    if npm is None:
        skip_if_missing("no `npm` on this machine: install Debian's package npm")
    place = tempfile.mkdtemp(prefix="npm-", dir=directory.parent)
    command = [str(npm), "install", "--no-audit", "--no-fund", "--prefix", place, *PACKAGES]
    done = subprocess.run(command, capture_output=True, text=True, timeout=INSTALL_TIME_MAX_S, check=False)
    if done.returncode == 0:
        with suppress(OSError):  # another test was faster
            Path(place).rename(directory)
    shutil.rmtree(place, ignore_errors=True)
    if not directory.exists():
        skip_if_missing(f"npm cannot install {', '.join(PACKAGES)}: {done.stderr}")


def require_package(name: str, package: str) -> None:
    skip_if_missing(None if find_spec("openfeature") and find_spec(name) else f"no OpenFeature: pip install {package}")
