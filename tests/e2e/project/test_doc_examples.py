"""The documentation's commands work as described, and keep other teams' keys. Each page runs in isolation."""

import shutil
import subprocess
import sys
import warnings
from pathlib import Path

import pytest

from tests.lab.every_option import every_option_of_pages
from tests.lab.namespaces import PATH
from tests.lab.network import why_not
from tests.lab.node_provider import link_packages
from tests.support.manual import runner as page_runner
from tests.support.manual.blocks import PAGES, ROOT, PageError, blocks, blocks_of, marks_of
from tests.support.skips import skip_if_missing

FOLLOWED = [page for page in PAGES if marks_of(page).exists()]

NEEDED = {
    "docs/guides/production.md": ["haproxy", "prometheus"],
    "docs/extras/serf.md": ["serf"],
    "docs/operations/proxies.md": ["nginx"],
    "docs/extras/redis.md": ["redis-cli"],
    "examples/haproxy/README.md": ["haproxy", "socat", "jq"],
    "examples/nginx/README.md": ["nginx", "jq"],
    "examples/go/README.md": ["go"],
    "examples/release/README.md": ["systemctl", "jq"],
}
"""Programs that a page starts, and that this machine may lack."""

APART = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
"""Gives a page its own network, mount and process namespaces."""

TIME_MAX_S = 600


@pytest.mark.parametrize("page", FOLLOWED)
def test_documented_commands_produce_the_documented_output(page: str, tmp_path: Path) -> None:
    skip_if_missing(why_not())
    missing = [each for each in NEEDED.get(page, ()) if shutil.which(each, path=PATH) is None]
    skip_if_missing(f"install Debian's packages {' '.join(missing)}" if missing else None)
    clone(tmp_path)
    if page.startswith("examples/"):
        for file in filter(Path.is_file, (ROOT / page).parent.iterdir()):
            shutil.copy(file, tmp_path)
    if "```js\nimport" in (ROOT / page).read_text(encoding="utf-8"):
        link_packages(tmp_path / "node_modules")
    done = run_page(tmp_path, page)
    assert done.returncode == 0, done.stdout + done.stderr
    for line in done.stderr.splitlines():
        if line.startswith(page_runner.SKIPPED):
            warnings.warn(f"{page}: a block was {line}", stacklevel=1)


@pytest.mark.parametrize(("recipe", "reloader"), [("nginx", "nginx"), ("haproxy", "socat")])
@pytest.mark.parametrize(("failures", "status"), [(3, 0), (4, 1)])
def test_a_recipe_retries_a_failed_reload(
    recipe: str, reloader: str, failures: int, status: int, tmp_path: Path
) -> None:
    skip_if_missing(None if shutil.which("jq") else "install Debian's package jq")
    shutil.copy(ROOT / "examples" / recipe / "apply.sh", tmp_path)
    stand_ins = f"sleep() {{ :; }}; {reloader}() {{ echo >> attempts; test $(wc -l < attempts) -gt {failures}; }}"
    script = f"{stand_ins}\n. ./apply.sh"
    done = subprocess.run(["sh", "-c", script], input=b'{"checkout": false}', cwd=tmp_path, check=False)
    assert done.returncode == status
    [switches] = tmp_path.glob("*.map")
    assert "false" in switches.read_text()


HARMFUL = [
    """onevalue set '{"checkout": true}' --yes""",
    "curl -X PUT -H 'If-Match: *' -d 43 http://127.0.0.1:8080/v1/value",
]


@pytest.mark.parametrize("command", HARMFUL)
def test_an_example_that_erases_the_keys_of_other_teams_fails(command: str, tmp_path: Path) -> None:
    skip_if_missing(why_not())
    clone(tmp_path)
    page = tmp_path / "harmful.md"
    page.write_text(f"    {command}\n")
    page.with_suffix(".txt").write_text(f"afresh: a-node\nrun\n    {command}\n")
    done = run_page(tmp_path, str(page))
    assert done.returncode == 1
    assert "it changed or removed 400 of the 400 keys of other teams" in done.stderr


def run_page(directory: Path, page: str) -> subprocess.CompletedProcess[str]:
    runner = [sys.executable, "-m", "tests.support.manual.runner", page]
    # An error response fails the example, although the page shows the command without this check.
    (directory / ".curlrc").write_text("fail-with-body\nsilent\nshow-error\n")
    return subprocess.run(
        [*APART, "sh", "-c", 'ip link set lo up && exec "$0" "$@"', *runner],
        cwd=directory,
        env={
            "PATH": f"{directory}/.venv/bin:{PATH}",
            "HOME": str(directory),
            "GOCACHE": str(Path.home() / ".cache" / "go-build"),
            "XDG_RUNTIME_DIR": "/run/user/0",
            "PAGE_PATIENCE_S": str(page_runner.PATIENCE_S),
            "PYTHONPATH": str(ROOT),
            **every_option_of_pages(directory),
        },
        capture_output=True,
        text=True,
        timeout=TIME_MAX_S,
        check=False,
    )


def clone(directory: Path) -> None:
    """Link in what a clone has after `make run`, so that pages do not write into this checkout."""
    for name in ("Makefile", "setup.py", "tools", "deploy", "examples"):
        (directory / name).symlink_to(ROOT / name)
    (directory / ".venv").mkdir()
    for name in ("bin", "lib", "pyvenv.cfg"):
        (directory / ".venv" / name).symlink_to(Path(sys.prefix) / name)
    (directory / ".venv" / "installed").touch()


@pytest.mark.parametrize("page", PAGES)
def test_every_block_of_every_page_has_a_mark(page: str) -> None:
    blocks_of(page)
    assert "<!--" not in (ROOT / page).read_text(encoding="utf-8")


@pytest.mark.parametrize(
    ("page", "marks", "problem"),
    [
        ("    make\n", "", "begins with: make"),
        ("```sh\nmake\n```\n", "", "begins with: make"),
        ("    make\n\nand\n\n    make test\n", "run\n    make\n", "begins with: make test"),
        ("    make new\n", "run\n    make old\n", "begins with: make new"),
        ("make\n", "run\n    make\n", "no block begins with: make"),
        ("    make\n", "run: often\n    make\n", "no such mark: run: often"),
        ("    make\n", "run: until\n    make\n", "no such mark: run: until"),
        ("    make\n", "run\nrun\n    make\n", "no block stands below the mark: run"),
        ("    make\n", "    make\n", "no mark stands above: make"),
    ],
)
def test_each_block_matches_its_mark(page: str, marks: str, problem: str) -> None:
    with pytest.raises(PageError, match=problem):
        blocks(page, marks)
