"""The files besides the journal survive a power cut. Each gets its own, because one file's sync can save another."""

import json
import shutil
import subprocess
from contextlib import closing

import pytest

from onevalue.client.blocking.cache_file import CacheFile
from onevalue.client.responses import reading_of
from onevalue.client.streams.held_state import Held
from onevalue.features.audit.export_file import append_lines
from onevalue.features.files.value_dir import replace_files
from onevalue.node.value_file import replace_text
from tests.lab.disks import VolatileDisk, failing_disk_skip_reason
from tests.lab.nodes import ONEVALUE
from tests.lab.processes import environment
from tests.support.client.scripted_node import state_json
from tests.support.skips import skip_if_missing
from tools.build_provider import compiled

SAVE_IN_NODE = """
const { CacheFile } = require(process.argv[1]);
const cache = new CacheFile({ cacheDir: process.argv[2], urls: [], select: "" }, () => JSON.parse(process.argv[3]));
cache.markCurrent();
cache.flush();
"""


def init(directory):
    command = [*ONEVALUE, "init", "--dir", directory / "new" / "secrets"]
    subprocess.run(command, env=environment(directory.parent), check=True, capture_output=True)


def python_cache(directory):
    for generation in (1, 2):
        CacheFile(directory / "new" / "cache", []).save(Held(reading_of(state_json(generation, generation))))


def node_cache(directory):
    skip_if_missing(None if shutil.which("npm") else "no npm: install Node.js 26 or newer")
    command = ["node", "-e", SAVE_IN_NODE, compiled() / "dist" / "cache.js", directory / "new" / "cache"]
    for generation in (1, 2):
        subprocess.run([*command, json.dumps({"tag": f"{generation}-a", "time": generation})], check=True)


def value_file(directory):
    for text in (b"true", b"false"):
        replace_text(directory / "value.json", text)


def value_directory(directory):
    replace_files(directory / "keys", {"checkout": b"true"})
    replace_files(directory / "keys", {"checkout": b"false", "limit": b"5"})


def audit_file(directory):
    append_lines(directory / "audit.jsonl", b"{}\n")


@pytest.mark.parametrize("write", [init, python_cache, node_cache, value_file, value_directory, audit_file])
def test_written_files_survive(write, tmp_path):
    skip_if_missing(failing_disk_skip_reason())
    with closing(VolatileDisk(tmp_path / "image", tmp_path / "disk")) as disk:
        write(disk.directory)
        written = {path: path.read_bytes() for path in disk.directory.rglob("*") if path.is_file()}
        assert written
        disk.cut_power()
        assert {path: path.read_bytes() for path in written} == written
