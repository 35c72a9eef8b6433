"""Build the files of a release in build/release: wheels, sdists, the npm and Debian packages, and checksums.

With --twice, build the last commit in two new clones instead, and fail unless all files are identical.
"""

import argparse
import gzip
import hashlib
import io
import json
import shutil
import sys
import tarfile
import tempfile
from pathlib import Path

from tools import bundled_python
from tools.build_debian import HOME, PYTHON_HOME, build_package, make_reproducible
from tools.build_provider import pack
from tools.commands import CLONE, output

RELEASE = Path("build", "release")
CHECKSUMS = "SHA256SUMS"


def build(directory: Path) -> None:
    commit_time = make_reproducible()
    shutil.rmtree(directory, ignore_errors=True)
    for project in (".", "client"):
        output(sys.executable, "-m", "build", "--outdir", directory, project)
    for sdist in directory.glob("*.tar.gz"):
        repack(sdist, commit_time)
    pack(directory)
    (wheel,) = directory.glob("onevalue-*.whl")
    list_components(build_package(wheel, directory, commit_time))
    lines = [f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}\n" for file in sorted(directory.iterdir())]
    (directory / CHECKSUMS).write_text("".join(lines), encoding="ascii")


def repack(sdist: Path, commit_time: int) -> None:
    """Remove the builder's name and the time of the build, which setuptools puts into an sdist."""
    packed = io.BytesIO()
    with tarfile.open(sdist) as old, tarfile.open(fileobj=packed, mode="w") as new:
        for member in sorted(old, key=lambda member: member.name):
            member.mtime = commit_time
            member.uid = member.gid = 0
            member.uname = member.gname = ""
            member.pax_headers = {}
            new.addfile(member, old.extractfile(member))
    sdist.write_bytes(gzip.compress(packed.getvalue(), mtime=commit_time))


def list_components(package: Path) -> None:
    """Write the CycloneDX list of what the Debian package contains. The image has the same Python libraries."""
    file = package.with_suffix(".cdx.json")
    with tempfile.TemporaryDirectory() as root:
        output("dpkg-deb", "--extract", package, root)
        # The package's environment runs only once it is installed, so have its Python read the libraries directly.
        python = Path(root, PYTHON_HOME, "bin", f"python{bundled_python.VERSION}")
        [libraries] = Path(root, HOME).glob("lib/*/site-packages")
        [own_libraries] = Path(root, PYTHON_HOME).glob("lib/*/site-packages")
        (own_libraries / "onevalue.pth").write_text(f"{libraries}\n", encoding="utf-8")
        environment = ("env", "PYTHONNOUSERSITE=1", sys.executable, "-m", "cyclonedx_py", "environment")
        listing = json.loads(output(*environment, "--output-reproducible", python))
    listing["components"] += map(_conda_component, bundled_python.locked())
    file.write_text(json.dumps(listing, indent=2) + "\n", encoding="utf-8")


def _conda_component(pin: bundled_python.Pin) -> dict[str, object]:
    return {
        "type": "library",
        "name": pin.name,
        "version": pin.version,
        "purl": f"pkg:conda/{pin.name}@{pin.version}?build={pin.build}&channel=conda-forge&subdir={pin.platform}",
        "hashes": [{"alg": "SHA-256", "content": pin.sha256}],
    }


def checksums_of_new_build(clone: Path) -> set[str]:
    output("git", "clone", "--quiet", CLONE, clone)
    output("env", f"--chdir={clone}", sys.executable, "-m", "tools.build_release")
    return set((clone / RELEASE / CHECKSUMS).read_text(encoding="ascii").splitlines())


def build_twice() -> None:
    make_reproducible()
    with tempfile.TemporaryDirectory() as directory:
        first = checksums_of_new_build(Path(directory, "first"))
        second = checksums_of_new_build(Path(directory, "in", "another", "directory"))
    if differing := sorted({line.split()[1] for line in first ^ second}):
        sys.exit(f"two builds of one commit differ in {', '.join(differing)}")
    print(f"two builds gave the same {len(first)} files")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--twice", action="store_true", help="check that the build is reproducible")
    if parser.parse_args().twice:
        build_twice()
        return
    build(CLONE / RELEASE)
    print(*sorted(RELEASE / file.name for file in (CLONE / RELEASE).iterdir()), sep="\n")


if __name__ == "__main__":
    main()
