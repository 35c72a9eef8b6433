"""Build the image of deploy/Dockerfile, and start a node of it, without Docker and without a registry of images.

First hold deploy/kubernetes.yaml to the schemas of Kubernetes. In place of Python's image, the image is built upon one
that debootstrap makes. This needs Linux, root, and the commands `debootstrap`, `buildah`, `ip` and `unshare`: Debian's
packages debootstrap, buildah, iproute2 and util-linux.
"""

import json
import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
from io import BytesIO
from pathlib import Path

CLONE = Path(__file__).parents[1]
COMMANDS = ("debootstrap", "buildah", "ip", "unshare")
PIP = (sys.executable, "-m", "pip", "--disable-pip-version-check", "--quiet")

KUBERNETES = "1.26"
"""The oldest one for which deploy/kubernetes.yaml is made."""

DEBIAN, PYTHON = "bookworm", "3.11"
"""A release of Debian, and its Python, which is also that of deploy/Dockerfile."""

AS_IN_PYTHONS_IMAGE = "ln -s /usr/bin/python3 /usr/local/bin/python && rm /usr/lib/python3*/EXTERNALLY-MANAGED"
"""There is a `python`, and a pip that installs for all."""

OFFLINE = "[global]\nno-index = true\nfind-links = /wheels\n"
"""Settings of pip in the image while it is built: it finds the packages that this machine's pip has downloaded."""

MAKE_SECRET = "(umask 037; head -c 32 /dev/urandom | base64 > /etc/keys; chgrp 7946 /etc/keys)"
"""As Kubernetes hands it over: it belongs to root, and the group of the pod may read it."""


def run(*command: str | Path, cwd: Path = CLONE) -> bytes:
    """Return what a command prints. End this program if it fails."""
    done = subprocess.run(command, cwd=cwd, capture_output=True, check=False)
    if done.returncode:
        sys.exit(f"{' '.join(map(str, command))}: {done.stderr.decode()[-4000:]}")
    return done.stdout


def check_manifest(packages: Path) -> None:
    """Let no field of deploy/kubernetes.yaml be unknown or missing."""
    run(*PIP, "install", "--target", packages, "kubernetes-validate")
    check = (sys.executable, "-m", "kubernetes_validate", "--strict", "--kubernetes-version", KUBERNETES)
    run("env", f"PYTHONPATH={packages}", *check, "deploy/kubernetes.yaml")


def unpack_clone(place: Path) -> None:
    """Unpack what `git archive` makes of the clone, with changes that are not committed yet."""
    commit = run("git", "stash", "create").decode().strip() or "HEAD"
    with tarfile.open(fileobj=BytesIO(run("git", "archive", commit))) as archive:
        archive.extractall(place, filter="data")


def download(source: Path, wheels: Path) -> None:
    """Download all packages that the image installs."""
    run(*PIP, "wheel", "--no-deps", "--wheel-dir", wheels, source)
    (own,) = wheels.glob("*.whl")
    binary = ("--only-binary=:all:", "--python-version", PYTHON)
    run(*PIP, "download", *binary, "--dest", wheels, f"{own}[flags,schema]", "setuptools", "wheel")
    own.unlink()  # the image builds its own


def build(place: Path, buildah: tuple[str, ...]) -> str:
    """Build the image, and return the name of a container of it."""
    unpack_clone(source := place / "source")
    download(source, wheels := place / "wheels")
    (place / "pip.conf").write_text(OFFLINE, encoding="ascii")
    packages = "--include=python3-venv,python3-pip"
    run("debootstrap", "--variant=minbase", packages, DEBIAN, place / "debian")

    base = run(*buildah, "from", "scratch").decode().strip()
    run(*buildah, "add", "--quiet", base, place / "debian", "/")
    run(*buildah, "run", "--isolation=chroot", base, "--", "sh", "-c", AS_IN_PYTHONS_IMAGE)
    run(*buildah, "config", "--env", "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", base)
    run(*buildah, "commit", "--quiet", base, f"docker.io/library/python:{PYTHON}-slim")
    given = (f"--volume={wheels}:/wheels:ro", f"--volume={place / 'pip.conf'}:/etc/pip.conf:ro")
    how = (
        "--format=docker",
        "--isolation=chroot",
        "--pull-never",
        *given,
        "--file=deploy/Dockerfile",
        "--tag=onevalue",
    )
    run(*buildah, "build", *how, ".", cwd=source)
    return run(*buildah, "from", "--pull-never", "localhost/onevalue").decode().strip()


def try_node(container: str, buildah: tuple[str, ...]) -> str:
    """Run tools/node_of_image.py in the container, in a network of its own; return the version that the node tells."""
    run(*buildah, "run", "--isolation=chroot", "--user=0:0", container, "--", "sh", "-c", MAKE_SECRET)
    config = json.loads(run(*buildah, "inspect", container))["Docker"]["config"]
    words = [json.dumps(each) for each in (config["Entrypoint"], config["Healthcheck"]["Test"][1:])]
    apart = ("unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh")
    how = ("--isolation=chroot", f"--volume={CLONE / 'tools'}:/tools:ro")
    return run(*apart, *buildah, "run", *how, container, "--", "python", "/tools/node_of_image.py", *words).decode()


def main() -> None:
    """Check all in a temporary folder. Fail loudly, in CI also if a command is missing."""
    missing = [each for each in COMMANDS if shutil.which(each) is None]
    if missing or os.geteuid() != 0:
        why = f"the image was not tried: it needs {' and '.join(missing) or 'root'}"
        sys.exit(why if os.environ.get("CI") else print(why))
    with tempfile.TemporaryDirectory(prefix="onevalue-image-") as folder:
        place = Path(folder)
        check_manifest(place / "schemas")
        buildah = ("buildah", f"--root={place / 'images'}", f"--runroot={place / 'run'}", "--storage-driver=overlay")
        try:
            version = try_node(build(place, buildah), buildah).split()[-1]
        finally:
            run(*buildah, "rm", "--all")  # they have mounts in the folder
    if ".post" not in version:
        sys.exit(f"the image does not know of which commit it is: it says {version}")
    print(f"deploy/Dockerfile gives an image of {version}, and its node works")


if __name__ == "__main__":
    main()
