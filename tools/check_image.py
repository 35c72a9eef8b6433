"""Build the image of deploy/Dockerfile and run a node and deploy/compose.yaml in it, without Docker or a registry.

It first validates the manifests against the Kubernetes schemas. A base image made by debootstrap and micromamba
replaces the official Python image, in the Debian package's version of Python. Needs Linux, root, `micromamba`, and the
commands `debootstrap`, `buildah`, `ip` and `unshare` (Debian packages debootstrap, buildah, iproute2 and util-linux).
The Compose file also needs `haproxy`, and Compose 2 or newer.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from onevalue.common.version import UNDATED_VERSION
from tools.bundled_python import CREATE
from tools.bundled_python import VERSION as PYTHON
from tools.check_compose import COMPOSE, check_compose
from tools.debian_systems import DEBIAN_12

CLONE = Path(__file__).parents[1]
COMMANDS = ("debootstrap", "buildah", "ip", "unshare", "haproxy", "micromamba")
PIP = (sys.executable, "-m", "pip", "--disable-pip-version-check", "--quiet")

KUBERNETES = "1.26"
"""The oldest version that the manifests support."""

MIMIC_PYTHON_IMAGE = "/opt/python/bin/python -m venv /usr/local"
"""Like the official image, provide `python` and `pip` in /usr/local."""

OFFLINE = "[global]\nno-index = true\nfind-links = /wheels\n"
"""pip configuration during the build: use only the wheels downloaded beforehand."""

MAKE_SECRET = "(umask 037; head -c 32 /dev/urandom | base64 > /etc/keys; chgrp 7946 /etc/keys)"
"""Create the key file as Kubernetes mounts it: owned by root and readable by the pod's group."""


def run(*command: str | Path, cwd: Path = CLONE) -> bytes:
    """Run a command and return its output. Exit if it fails."""
    done = subprocess.run(command, cwd=cwd, capture_output=True, check=False)
    if done.returncode:
        sys.exit(f"{' '.join(map(str, command))}: {done.stderr.decode()[-4000:]}")
    return done.stdout


def check_manifest(packages: Path) -> None:
    """Check the manifests for unknown or missing fields."""
    run(*PIP, "install", "--target", packages, "kubernetes-validate")
    check = (sys.executable, "-m", "kubernetes_validate", "--strict", "--kubernetes-version", KUBERNETES)
    run("env", f"PYTHONPATH={packages}", *check, *sorted(CLONE.glob("deploy/kubernetes*.yaml")))


def unpack_clone(workspace: Path) -> None:
    """Unpack a `git archive` of the clone, including uncommitted changes."""
    commit = "HEAD"
    if run("git", "diff", "--name-only", commit):
        commit = run("git", "stash", "create").decode().strip()
    archive = workspace.with_suffix(".tar")
    run("git", "archive", "--output", archive, commit)
    workspace.mkdir()
    run("tar", "--extract", "--file", archive, "--directory", workspace)


def download(source: Path, wheels: Path) -> None:
    """Download all packages that the image installs."""
    binary = ("--only-binary=:all:", "--python-version", PYTHON)
    run(*PIP, "download", *binary, "--dest", wheels, "--requirement", source / "deploy" / "requirements.lock")
    run(*PIP, "download", *binary, "--dest", wheels, "setuptools", "wheel")


def build(workspace: Path, buildah: tuple[str, ...]) -> str:
    """Build the image, and return the name of a container created from it."""
    unpack_clone(source := workspace / "source")
    download(source, wheels := workspace / "wheels")
    (workspace / "pip.conf").write_text(OFFLINE, encoding="ascii")

    base = run(*buildah, "from", "scratch").decode().strip()
    run(*buildah, "add", "--quiet", base, DEBIAN_12.root_with("ca-certificates"), "/")
    run(*CREATE, "--always-copy", f"--prefix={workspace}/python", "--relocate-prefix=/opt/python", f"python={PYTHON}")
    run(*buildah, "add", "--quiet", base, workspace / "python", "/opt/python")
    run(*buildah, "run", "--isolation=chroot", base, "--", "sh", "-c", MIMIC_PYTHON_IMAGE)
    run(*buildah, "config", "--env", "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", base)
    run(*buildah, "commit", "--quiet", base, f"docker.io/library/python:{PYTHON}-slim")
    volumes = (f"--volume={wheels}:/wheels:ro", f"--volume={workspace / 'pip.conf'}:/etc/pip.conf:ro")
    flags = (
        "--format=docker",
        "--isolation=chroot",
        "--pull-never",
        *volumes,
        "--file=deploy/Dockerfile",
        "--tag=onevalue",
    )
    run(*buildah, "build", *flags, ".", cwd=source)
    return run(*buildah, "from", "--pull-never", "localhost/onevalue").decode().strip()


def check_node(container: str, buildah: tuple[str, ...]) -> str:
    """Run tools/node_of_image.py in the container, in its own network namespace. Return the node's version."""
    run(*buildah, "run", "--isolation=chroot", "--user=0:0", container, "--", "sh", "-c", MAKE_SECRET)
    config = json.loads(run(*buildah, "inspect", container))["Docker"]["config"]
    words = [json.dumps(command) for command in (config["Entrypoint"], config["Healthcheck"]["Test"][1:])]
    isolated = ("unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh")
    flags = ("--isolation=chroot", f"--volume={CLONE / 'tools'}:/tools:ro")
    return run(
        *isolated, *buildah, "run", *flags, container, "--", "python", "/tools/node_of_image.py", *words
    ).decode()


def main() -> None:
    """Run all checks in a temporary directory. A missing command skips them, except in CI, where it is an error."""
    missing = [command for command in (*COMMANDS, COMPOSE[0]) if shutil.which(command) is None]
    if missing or os.geteuid() != 0:
        why = f"the image was not tested: it needs {' and '.join(missing) or 'root'}"
        sys.exit(why if os.environ.get("CI") else print(why))
    with tempfile.TemporaryDirectory(prefix="onevalue-image-") as directory:
        workspace = Path(directory)
        check_manifest(workspace / "schemas")
        buildah = (
            "buildah",
            f"--root={workspace / 'images'}",
            f"--runroot={workspace / 'run'}",
            "--storage-driver=overlay",
        )
        try:
            version = check_node(build(workspace, buildah), buildah).split()[-1]
            check_compose(workspace / "compose", buildah)
        finally:
            run(*buildah, "rm", "--all")  # containers have mounts in the directory
    if version == UNDATED_VERSION:
        sys.exit(f"the image's version does not identify its commit: {version}")
    print(f"deploy/Dockerfile builds a working image of {version}, in which the services of deploy/compose.yaml work")


if __name__ == "__main__":
    main()
