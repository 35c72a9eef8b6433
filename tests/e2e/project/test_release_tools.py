"""The tools that build a release."""

import subprocess
import sys
import tarfile
from io import BytesIO

from tests.support.manual.blocks import ROOT
from tools.check_image import unpack_clone

COMMIT_TIME = 1_800_000_000
REPACK = f"import build_release, pathlib, sys; build_release.repack(pathlib.Path(sys.argv[1]), {COMMIT_TIME})"


def write_sdist(path, builder, uid, build_time):
    member = tarfile.TarInfo("onevalue/setup.py")
    member.size = len(b"content")
    member.uname = member.gname = builder
    member.uid = member.gid = uid
    member.mtime = build_time
    with tarfile.open(path, "w:gz") as sdist:
        sdist.addfile(member, BytesIO(b"content"))


def test_the_sdists_of_two_builders_are_identical(tmp_path):
    first = tmp_path / "first.tar.gz"
    second = tmp_path / "second.tar.gz"
    write_sdist(first, "ann", 1000, COMMIT_TIME + 0.5)
    write_sdist(second, "tom", 1001, COMMIT_TIME + 60.5)

    for path in (first, second):
        subprocess.run([sys.executable, "-B", "-c", REPACK, path], cwd=ROOT / "tools", check=True)

    assert first.read_bytes() == second.read_bytes()
    with tarfile.open(first) as sdist:
        assert sdist.extractfile("onevalue/setup.py").read() == b"content"


def test_the_source_of_the_image_is_unpacked(tmp_path):
    source = tmp_path / "source"

    unpack_clone(source)

    assert (source / "deploy" / "Dockerfile").read_bytes() == (ROOT / "deploy" / "Dockerfile").read_bytes()
