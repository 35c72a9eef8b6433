"""The current code opens the data directories of earlier releases, as saved by tests/data/folders/make.py."""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
import pytest_twisted

from onevalue.document.paths import value_at_path
from tests.data.folders.make import abridged
from tests.lab.releases import PREVIOUS, VERSIONS
from tests.lab.sandbox import Sandbox

DIRECTORIES = Path(__file__).parents[2] / "data" / "folders"


def saved_directories() -> Iterator[object]:
    """Yield a parameter for each directory. `make test` opens only those of the previous release."""
    previous = VERSIONS[PREVIOUS].rpartition(".")[0]
    for name in sorted(path.stem for path in DIRECTORIES.glob("*.json")):
        if previous in name.split("-"):
            yield name
        else:
            yield pytest.param(name, marks=pytest.mark.slow)


@pytest.mark.parametrize("name", list(saved_directories()))
@pytest_twisted.ensureDeferred
async def test_a_data_directory_of_an_earlier_version_opens_intact(sandbox: Sandbox, name: str) -> None:
    recorded = json.loads((DIRECTORIES / f"{name}.json").read_text(encoding="utf-8"))
    directory = shutil.copytree(DIRECTORIES / name, sandbox.directory / "n1")
    (directory / "keyring.json").chmod(0o600)  # git does not keep that others may not read it
    node = await sandbox.node("n1", options=recorded["options"]).start(ready=False)
    assert recorded["value"].items() <= abridged(await node.value()).items()
    history = (await node.call("GET", "/v1/history")).json()["history"]
    assert len(history) == len(recorded["history"])
    assert all(then.items() <= abridged(now).items() for then, now in zip(recorded["history"], history, strict=True))
    keys = (await node.call("GET", "/v1/keys")).json()
    assert (sorted(keys["keys"]), sorted(keys["primary_keys"])) == (recorded["keys"], recorded["primary_keys"])
    status = (await node.call("GET", "/v1/status")).json()
    assert (status["strict"] and status["strict"]["era"]) == recorded["era"]
    for then, now in zip(recorded.get("temporary", []), status["temporary"], strict=True):
        assert all(then[field] == now[field] for field in ("for_s", "author", "origin"))
        depth = len(then["names"])  # release 0.2 listed the whole second-level key
        assert (then["names"], value_at_path(then["back"], now["names"][depth:])) == (now["names"][:depth], now["back"])
    assert "damaged" not in node.output
    assert f"joining {', '.join(recorded['peers'])}\n" in node.output
