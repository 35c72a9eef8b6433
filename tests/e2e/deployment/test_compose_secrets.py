"""The script of the service `init` in deploy/compose.yaml, with directories in place of its volumes."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from tests.support.project.manifests import DEPLOY

VOLUMES = ("secrets", "for-nodes", "for-proxy")


def up(root):
    [script] = yaml.safe_load((DEPLOY / "compose.yaml").read_text())["services"]["init"]["command"]
    script = script.replace("$$", "$").replace("-o 7946", "").replace("/etc/haproxy.cfg", f"'{DEPLOY}/haproxy.cfg'")
    for volume in VOLUMES:
        (root / volume).mkdir(exist_ok=True)
        script = script.replace(f" /{volume}", f" {root / volume}")
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    environ = {"PATH": path, "NODES": "127.0.0.1", "PROXY": "localhost"}
    return subprocess.run(["sh", "-ec", script], env=environ, capture_output=True, text=True, check=True, umask=0o027)


def live_files(root):
    return {path: path.read_bytes() for path in root.glob("for-*/*")}


def test_pruning_the_unused_volume_replaces_no_secret(tmp_path):
    assert up(tmp_path).stderr == ""
    before = live_files(tmp_path)
    shutil.rmtree(tmp_path / "secrets")
    assert "was lost" in up(tmp_path).stderr
    assert live_files(tmp_path) == before
    assert not list(tmp_path.glob("*/*.token")), "the next `cp` would overwrite a valid token"
    assert (tmp_path / "for-proxy/haproxy.cfg").stat().st_mode & 0o004


@pytest.mark.parametrize("volume", ["secrets", "for-nodes"])
def test_the_nodes_keep_an_edit_of_the_token_file(tmp_path, volume):
    up(tmp_path)
    edited = f"write sha256:{'0' * 64}\nread sha256:{'1' * 64}\n"
    (tmp_path / volume / "onevalue.tokens").write_text(edited)
    assert up(tmp_path).stderr == ""
    assert (tmp_path / "for-nodes/onevalue.tokens").read_text() == edited
