"""Releases are built with Debian 12's Python 3.11.2, whose `tarfile` lacks functions of later versions of 3.11."""

import subprocess
import tarfile
from io import BytesIO
from pathlib import Path

import pytest

from tests.support.manual.blocks import ROOT
from tests.support.skips import skip_if_missing

SYSTEM_PYTHON = Path("/usr/bin/python3")
COMMIT_TIME = 1_800_000_000
REPACK = f"import build_release, pathlib, sys; build_release.repack(pathlib.Path(sys.argv[1]), {COMMIT_TIME})"
UNPACK = """
import pathlib, sys, unittest.mock
sys.modules["tools.check_compose"] = unittest.mock.Mock()  # it needs Twisted, which the system's Python lacks
from tools.check_image import unpack_clone
unpack_clone(pathlib.Path(sys.argv[1]))
"""


@pytest.fixture(autouse=True)
def _require_system_python():
    skip_if_missing(None if SYSTEM_PYTHON.exists() else f"{SYSTEM_PYTHON} is not installed")


def write_sdist(path, builder, uid, build_time):
    member = tarfile.TarInfo("onevalue/setup.py")
    member.size = len(b"content")
    member.uname = member.gname = builder
    member.uid = member.gid = uid
    member.mtime = build_time
    with tarfile.open(path, "w:gz") as sdist:
        sdist.addfile(member, BytesIO(b"content"))


def test_the_systems_python_makes_the_sdists_of_two_builders_identical(tmp_path):
    first = tmp_path / "first.tar.gz"
    second = tmp_path / "second.tar.gz"
    write_sdist(first, "ann", 1000, COMMIT_TIME + 0.5)
    write_sdist(second, "tom", 1001, COMMIT_TIME + 60.5)

    for path in (first, second):
        subprocess.run([SYSTEM_PYTHON, "-B", "-c", REPACK, path], cwd=ROOT / "tools", check=True)

    assert first.read_bytes() == second.read_bytes()
    with tarfile.open(first) as sdist:
        assert sdist.extractfile("onevalue/setup.py").read() == b"content"


def test_the_systems_python_unpacks_the_source_of_the_image(tmp_path):
    source = tmp_path / "source"

    subprocess.run([SYSTEM_PYTHON, "-B", "-c", UNPACK, source], cwd=ROOT, check=True)

    assert (source / "deploy" / "Dockerfile").read_bytes() == (ROOT / "deploy" / "Dockerfile").read_bytes()
