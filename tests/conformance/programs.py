"""The programs under test, and how their drivers are built.

A driver takes its settings from the environment, and speaks this line protocol:

- Its arguments are flags. It evaluates them every 50 ms, and prints `reads 10-` whenever a result has changed.
- Each line of input is a JSON array of questions, such as `{"flag": "shop.nav", "user": "ann", "attributes": {}}`.
  It responds with `results 10-`. An empty user means none.
- Our clients also get attributes that JSON lacks, such as `{"$type": "integer", "text": "1001"}`, which is a BigInt in
  Node.js. The other types are "nan", and "id" for an object that prints as the text.
- A result is 1 for true, 0 for false, and - if the program would use its default.
- With the `"kind"` "string" or "integer", the result is the value's first character, or -.
- With the `"kind"` "details", all questions of the line also have a `"type"`: "string", "integer", "float" or "object".
  It responds with each value and the name of its variant, as in `details [[10, "pinned green"], [1, "off"]]`.
- It exits at the end of its input.

To run one by hand, build it with `python -m tests.conformance --build --programs go`, which prints its command. Then:

    FLAGD_RESOLVER=in-process FLAGD_HOST=127.0.0.1 COMMAND shop.checkout
"""

import fcntl
import hashlib
import json
import re
import subprocess
import sys
import threading
import time
from math import inf
from pathlib import Path

from tests.lab.namespaces import LOCAL
from tests.lab.node_provider import provider_command
from tests.lab.npm import node_modules
from tests.lab.programs import Program
from tests.lab.provider_scripts import script_command

DRIVERS = Path(__file__).parent / "drivers"
GUIDE = Path(__file__).parents[2] / "docs/guides/providers.md"
EXAMPLES = Path(__file__).parents[2] / "examples/flagd"
_EXAMPLE_PROGRAMS = {"go": "main.go", "java": "Example.java"}
_TOKEN_EXAMPLES = {"go": "provider.go", "java": "Providers.java"}
BUILD_TIME_MAX_S = 900
RESULTS_TIME_MAX_S = 120

OUR_CLIENTS = ("watch", "twisted", "exec", "openfeature", "typescript")
PROVIDERS = ("python", "node", "go", "java")
PROGRAMS = OUR_CLIENTS + PROVIDERS
WITHOUT_OPENFEATURE = ("watch", "twisted", "exec")
TAB = "tab"  # it takes no questions, so only tests/faults runs it

_OUR_DRIVERS = {
    "watch": "watch.py",
    "twisted": "twisted_client.py",
    "exec": "watch_exec.py",
    "openfeature": "our_provider.py",
}
_BUILDS = {
    "python": f"{sys.executable} -m pip install --quiet --no-deps --target lib --requirement requirements.txt",
    "node": "npm ci --ignore-scripts --no-audit --no-fund",
    "go": "go build -mod=readonly -o driver .",
    "java": "mvn --batch-mode --quiet dependency:copy-dependencies -DexcludeTransitive -DoutputDirectory=lib"
    " && javac --release 25 -proc:none -cp 'lib/*' *.java",
}
_VERSIONS = {
    "python": ("requirements.txt", r"openfeature-provider-flagd==(\S+)"),
    "node": ("package.json", r'flagd-provider": "(.+)"'),
    "go": ("go.mod", r"providers/flagd v(\S+)"),
    "java": ("pom.xml", r">flagd</artifactId><version>([^<]+)"),
}


def version_of(provider):
    lock_file, pattern = _VERSIONS[provider]
    return re.search(pattern, (DRIVERS / provider / lock_file).read_text("utf-8"))[1]


def _sources_of(provider):
    """Return a driver's files by name. The file that sends a token comes from the examples."""
    paths = sorted(path for path in (DRIVERS / provider).iterdir() if path.is_file())
    if provider in _TOKEN_EXAMPLES:
        paths.append(EXAMPLES / provider / _TOKEN_EXAMPLES[provider])
    return {path.name: path.read_text("utf-8") for path in paths}


def built(provider):
    """Return the directory of a provider's driver, next to the Python environment. The first call builds it."""
    sources = _sources_of(provider)
    digest = hashlib.sha256("".join(sources.values()).encode()).hexdigest()[:8]
    directory = Path(sys.prefix) / "conformance" / f"{provider}-{digest}"
    directory.mkdir(parents=True, exist_ok=True)
    with (directory / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (directory / "built").exists():
            for name, code in sources.items():
                (directory / name).write_text(code, "utf-8")
            subprocess.run(_BUILDS[provider], shell=True, cwd=directory, check=True, timeout=BUILD_TIME_MAX_S)
            (directory / "built").touch()
    return directory


def example_of(provider):
    """Return the command of the guide's example for Go or Java, built with the driver's locked packages."""
    directory = built(provider)
    code = (EXAMPLES / provider / _EXAMPLE_PROGRAMS[provider]).read_text("utf-8")
    source = directory / "example" / f"Example.{provider}"
    source.parent.mkdir(exist_ok=True)
    source.write_text(code, "utf-8")
    if provider == "java":
        return ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{directory}/lib/*", str(source)]
    subprocess.run(
        ["go", "build", "-o", "example/run", "./example"], cwd=directory, check=True, timeout=BUILD_TIME_MAX_S
    )
    return [f"{directory}/example/run"]


def command_of(name, release=None):
    """`release` selects our provider for Node.js. Our Python clients come from PYTHONPATH."""
    if name == TAB:
        return script_command(DRIVERS / "node/tab.mjs", project=node_modules().parent)
    if name == "typescript":
        return provider_command(DRIVERS / "node/our_provider.mjs", DRIVERS / "node/protocol.mjs", release=release)
    if name in OUR_CLIENTS:
        return [sys.executable, str(DRIVERS / "python" / _OUR_DRIVERS[name])]
    directory = built(name)
    commands = {
        # With -S, only the locked packages can be imported.
        "python": ["env", f"PYTHONPATH={directory}/lib", sys.executable, "-S", f"{directory}/provider.py"],
        "node": ["node", f"{directory}/driver.mjs"],
        "go": [f"{directory}/driver"],
        # These options halve the CPU time of the start.
        "java": [
            "java",
            "-XX:TieredStopAtLevel=1",
            "-XX:+UseSerialGC",
            "-cp",
            f"{directory}:{directory}/lib/*",
            "Driver",
        ],
    }
    return commands[name]


class Driver(Program):
    """A driver that follows some flags.

    Attributes:
        history: each change of what it reads, as the monotonic time and the results by flag.
        variants: its last results of the step `Splits`, by flag.
        ended: when the scenario ended it.
        joined_in_partition: when it connected to one side of a partition, where the other side cannot see it.
    """

    def __init__(self, name, flags, environ, directory, machine=LOCAL, *, release=None):
        super().__init__(name, [*command_of(name, release), *flags], environ, directory, machine=machine)
        self.history = []
        self.variants = {}
        self.ended = inf
        self.joined_in_partition = inf
        self._flags = flags
        self._results = None
        self._has_results = threading.Event()

    def __str__(self):
        return f"{self.name} on {self.machine.address}"

    def readings_between(self, began, ended):
        """Return all that it read in this time; nothing unless it ran throughout."""
        before = [results for changed, results in self.history if changed <= began]
        if not before or ended > min(self.ended, time.monotonic()):
            return []
        return [before[-1], *(results for changed, results in self.history if began < changed <= ended)]

    def has_flags(self):
        return bool(self.history) and "-" not in self.history[-1][1].values()

    def reads(self, wanted):
        return bool(self.history) and wanted.items() <= self.history[-1][1].items()

    def ask(self, questions):
        """Return one character or one pair for each question, or None if the driver does not respond."""
        self._has_results.clear()
        self._results = None
        self.process.write(json.dumps(questions).encode() + b"\n")
        self._has_results.wait(RESULTS_TIME_MAX_S)
        return self._results

    def on_line(self, line):
        word, _, results = line.strip().partition(" ")
        if word == "reads":
            self.history.append((time.monotonic(), dict(zip(self._flags, results, strict=True))))
        elif word in {"results", "details"}:
            self._results = results if word == "results" else json.loads(results)
            self._has_results.set()

    def on_exit(self, _status):
        self._has_results.set()
