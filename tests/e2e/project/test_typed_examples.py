"""The Python examples of the guides pass `mypy --strict`, without this project's own settings."""

import os
import re
import shutil
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

from tests.support.manual.blocks import PAGES, ROOT, code_of
from tests.support.skips import skip_if_missing

GUIDES = [*(page for page in PAGES if page != "CONTRIBUTING.md"), "client/README.md"]

TYPES = """
from typing import Any, TypedDict, assert_type

import onevalue
from onevalue.client import Client

def read(flags: onevalue.FlagReader) -> None:
    assert_type(flags.get("a", default=True), bool)
    assert_type(flags.get("a", default=100), int)
    assert_type(flags.get("a", 0.5), float)
    assert_type(flags.get("a", "fast"), str)
    assert_type(flags.get("a", []), list[Any])
    assert_type(flags.get("a", {}), dict[str, Any])
    flags.get("a", ())  # type: ignore[call-overload]
    flags.value["a"]["b"]

switches = {"shop": {"checkout": False}}
fixed = onevalue.FixedFlags(switches)
fixed.value = {}
read(fixed)
read(onevalue.watch())
read(Client(None, ["127.0.0.1"]).watch())

class Limits(TypedDict):
    rps: int

async def write(hosts: list[str], limits: Limits, client: Client) -> None:
    mixed = {"hosts": hosts, "rps": 5}
    onevalue.watch(default=switches)
    onevalue.watch(default=mixed)
    await onevalue.aio.watch(default=limits)
    onevalue.set(hosts)
    onevalue.patch(limits)
    await onevalue.aio.patch(mixed)
    await client.set(mixed)
    await client.patch({"hosts": hosts})
    onevalue.patch(hosts)  # type: ignore[arg-type]
    try:
        assert_type(onevalue.patch({"hosts": hosts}), onevalue.Reading)
    except onevalue.errors.RefusedError:
        assert_type("a" in fixed, bool)
"""


def test_all_examples_and_the_types_of_get_pass_strict_mypy(tmp_path):
    skip_if_missing(None if find_spec("mypy") else "run `make lint` first")
    (tmp_path / "types_of_get.py").write_text(TYPES)
    for name in ("shop/api.py", "chat/chat.py", "opentelemetry/evaluations.py"):
        shutil.copy(ROOT / "examples" / name, tmp_path)
    for page in GUIDES:
        examples = [block for block in code_of((ROOT / page).read_text("utf-8")) if block.language == "python"]
        for number, example in enumerate(examples, 1):
            code = example.code
            if "twisted.application" in code:  # Twisted has not annotated its services
                code = f"# mypy: allow-untyped-calls\n{code}"
            if "import grpc" in code:  # it has no annotations
                code = code.replace("import grpc", "import grpc  # type: ignore[import-untyped]")
            if "import pytest_twisted" in code:  # nor has it
                code = f'# mypy: allow-untyped-decorators, disable-error-code="import-untyped"\n{code}'
            (tmp_path / f"{re.sub('[^a-zA-Z]', '_', page)}_{number}.py").write_text(code, "utf-8")
    assert (tmp_path / "docs_guides_python_client_md_1.py").exists()
    options = [
        "--strict",
        "--config-file=",
        "--follow-imports=silent",
        f"--cache-dir={Path(sys.prefix, 'examples-mypy')}",
    ]
    done = subprocess.run(
        [sys.executable, "-m", "mypy", *options, "."],
        cwd=tmp_path,
        env={**os.environ, "MYPYPATH": str(ROOT)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
