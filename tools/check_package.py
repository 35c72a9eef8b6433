"""`make package`: each way to install OneValue gives a node with its page, the plugin of Twisted, and the command.

It builds the sdist, builds the wheel from that, and installs the wheel. With `--all` it also installs from the sdist,
from git and with pipx, as the docs describe. Options that need more packages must work after following the node's
installation hint.
"""

import json
import os
import random
import re
import subprocess
import sys
import tarfile
import tempfile
import time
import venv
import zipfile
from pathlib import Path
from urllib.request import Request, urlopen

CLONE = Path(__file__).parents[1]
ANSWER_TIME_MAX_S = 20.0
PROGRAM = "import onevalue, onevalue.aio; print(onevalue.watch().value)"

FILES_OF_THE_SDIST = (
    *("LICENSE", "Makefile", "tools/demo.py", "docs/systemd.md"),
    *("deploy/Dockerfile", "deploy/kubernetes.yaml", "deploy/onevalue.service", "deploy/onevalue.socket"),
)
"""What is not installed, and people want all the same."""


def run(python: Path, *words: str, cwd: Path = CLONE, environ: dict[str, str] | None = None) -> str:
    """Run a program that is installed beside this Python, and return what it prints. End this program if it fails."""
    command = [str(python.with_name(words[0])), *words[1:]]
    environ = {**os.environ, **(environ or {})}
    done = subprocess.run(command, cwd=cwd, env=environ, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(f"{' '.join(command)}: {done.stderr or done.stdout}")
    return done.stdout


def check_files(wheel: Path, sdist: Path) -> None:
    """All files of the live page are in both, and the sdist has what people look for in it."""
    page = [path.relative_to(CLONE).as_posix() for path in sorted((CLONE / "onevalue/features/page/browser").iterdir())]
    with zipfile.ZipFile(wheel) as packed, tarfile.open(sdist) as source:
        there = [packed.namelist(), [name.partition("/")[2] for name in source.getnames()]]
    missing = [file for file in page if any(file not in names for names in there)]
    missing += [file for file in FILES_OF_THE_SDIST if file not in there[1]]
    if missing or not page:
        sys.exit(f"wheel or sdist lack {', '.join(missing)}")


def check_node(python: Path, folder: Path, *options: str, client: Path | None = None) -> None:
    """Start a node, and ask it: it holds 42, and has the live page; with --ofrep it answers for flags.

    Args:
        python: of the environment with the node.
        folder: the current one of all programs.
        options: of the node.
        client: the Python that asks; None for the same.
    """
    host = f"127.{random.randrange(1, 250)}.{random.randrange(1, 250)}.{random.randrange(1, 250)}"
    url = f"http://{host}:8080"
    command = ["twistd", "--nodaemon", "--pidfile=", "onevalue", "--no-journal", "--advertise", host, *options]
    node = subprocess.Popen([python.with_name(command[0]), *command[1:]], cwd=folder, stdout=subprocess.DEVNULL)
    try:
        deadline = time.monotonic() + ANSWER_TIME_MAX_S
        while True:
            try:
                urlopen(f"{url}/page/main.js", timeout=1).close()
                break
            except OSError:
                if node.poll() is not None or time.monotonic() > deadline:
                    raise
                time.sleep(0.1)
        if "--ofrep" in options:
            urlopen(Request(f"{url}/ofrep/v1/evaluate/flags", data=b"{}"), timeout=5).close()
        if (shown := run(python, "onevalue", "get", "--url", url, cwd=folder)) != "42\n":
            sys.exit(f"a node does not hold 42, or onevalue get does not say so: {shown}")
        shown = run(client or python, "python", "-c", PROGRAM, cwd=folder, environ={"ONEVALUE_URL": url})
        if shown != "42\n":
            sys.exit(f"a program does not get 42: {shown}")
    finally:
        node.terminate()
        node.wait()


def check(python: Path, folder: Path, version: str) -> None:
    """Check what is installed beside this Python; end the program if something is missing."""
    for tool in ("twistd", "twist"):
        if "--advertise" not in (shown := run(python, tool, "onevalue", "--help", cwd=folder)):
            sys.exit(f"{tool} onevalue --help does not explain the node:\n{shown}")
    if f"OneValue {version}, Twisted " not in (shown := run(python, "twistd", "onevalue", "--version", cwd=folder)):
        sys.exit(f"twistd onevalue --version does not say {version}:\n{shown}")
    if (shown := run(python, "onevalue", "--version", cwd=folder)).split() != ["onevalue", version]:
        sys.exit(f"onevalue --version does not say {version}:\n{shown}")
    check_node(python, folder)
    figures = run(python, "onevalue", "simulate", "--nodes", "3", "--duration", "6", "--json", cwd=folder)
    if json.loads(figures)["spread_s"]["last"] is None:
        sys.exit(f"onevalue simulate shows no write that spreads:\n{figures}")


def follow_hint(python: Path, folder: Path, *options: str) -> None:
    """Start a node that lacks packages, and run the command that it names."""
    command = [python.with_name("onevalue"), "run", *options]
    said = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False).stderr
    hint = re.search(rf"{re.escape(str(python.parent))}/\S+ -m pip install .*'", said)
    if hint is None:
        sys.exit(f"onevalue run {' '.join(options)} does not say how to install what it needs:\n{said}")
    subprocess.run(hint[0], shell=True, cwd=folder, capture_output=True, check=True)


def install_by_pipx(python: Path, folder: Path) -> Path:
    """Install OneValue, then also what flags need, as their page says; return its Python."""
    run(python, "pip", "install", "--quiet", "pipx")
    environ = {"PIPX_HOME": str(folder / "pipx"), "PIPX_BIN_DIR": str(folder / "pipx-bin")}
    page = (CLONE / "docs" / "feature-flags.md").read_text(encoding="utf-8")
    for command in ("pipx install .", *re.findall(r"`(pipx install [^`]*)`", page)):
        run(python, *command.replace("'", "").split(), environ=environ)
    return folder / "pipx" / "venvs" / "onevalue" / "bin" / "python"


def main() -> None:
    """Build wheel and sdist, and install in each way."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        build = [sys.executable, "-m", "build", "--outdir", str(folder), "."]  # the wheel from what is in the sdist
        subprocess.run(build, cwd=CLONE, check=True, capture_output=True)
        (wheel,) = folder.glob("*.whl")
        (sdist,) = folder.glob("*.tar.gz")
        check_files(wheel, sdist)
        version = wheel.name.split("-")[1]
        (folder / "schema.json").write_text("{}", encoding="ascii")
        all_options = ("--ofrep", "--schema", str(folder / "schema.json"))

        venv.create(folder / "clean", with_pip=True)
        python = folder / "clean" / "bin" / "python"
        run(python, "pip", "install", "--quiet", str(wheel))
        check(python, folder, version)
        follow_hint(python, folder, *all_options)
        venv.create(folder / "program")
        client = folder / "program" / "bin" / "python"
        # Without dependencies, as docs/python-client.md says.
        run(python, "pip", "--python", str(client), "install", "--quiet", "--no-deps", str(wheel))
        check_node(python, folder, *all_options, client=client)
        print(f"{version} works as a wheel built from the sdist, also with flags and a schema")
        if "--all" not in sys.argv[1:]:
            return

        for source in (str(sdist), f"git+file://{CLONE}"):
            run(python, "pip", "install", "--quiet", "--force-reinstall", "--no-deps", source)
            check(python, folder, version)

        python = install_by_pipx(python, folder)
        check(python, folder, version)
        check_node(python, folder, *all_options)
        print(f"{version} works from the sdist, from git and with pipx")


if __name__ == "__main__":
    main()
