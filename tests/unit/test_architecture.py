"""Who may import whom (docs/architecture.md). These tests read the syntax trees of the package and import nothing."""

import ast
import re
import sys
from collections.abc import Iterator
from functools import cache
from importlib.metadata import packages_distributions
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

import onevalue
from onevalue.node.assembly import EVERY_NODE
from onevalue.node.config import OPTIONS

ROOT = Path(onevalue.__file__).parent

GUESTS = sorted({*EVERY_NODE, *(option.guest for option in OPTIONS.values())} - {""})
"""Folders of what a node can do without. Only `guests_of` in node/assembly.py imports them."""

ROOMS = (
    ("run", "__main__"),
    ("tap", "simulation"),
    tuple(GUESTS),
    ("strict",),  # what the guests `voters` and `tasks` share
    ("node",),
    ("web",),
    ("replication", "client", "serf_agent"),
    ("store", "gossip"),
    ("common",),
    ("lib",),
)
"""A part may import itself and the parts of lower rows, and none beside it."""

NAMES = ("aio", "errors")
"""Modules that only hand on what programs import by these names."""

PURE = (
    *(
        "common.errors",
        "common.types",
        "common.voters",
        "lib.types",
        "lib.frozen",
        "lib.deadlines",
        "lib.signals",
        "common.limits",
        "lib.metrics",
        "common.members",
        "common.key_text",
        "common.packages",
        "lib.text_files",
        "lib.letters",
        "lib.option_text",
    ),
    *(
        "store.json_values",
        "store.json_parts",
        "store.json_mistakes",
        "store.json_words",
        "store.state",
        "store.drafts",
        "store.store",
        "store.stage",
        "store.reports",
        "store.holding",
        "store.heartbeats",
        "store.schema",
        "store.schema_words",
    ),
    *("replication.core", "replication.agenda", "replication.admission", "replication.bootstrap", "replication.peers"),
    *("store.causal", "store.merging", "store.temporary", "replication.bases", "temporary.schedule"),
    *("replication.rumours", "replication.fetching", "replication.acknowledgements", "replication.original_program"),
    *("replication.statements", "replication.signing", "replication.hosts", "replication.health"),
    *("replication.comparing", "store.registers", "store.stamps", "store.causal_parser", "store.overrides"),
    *("store.local_writes", "store.upgrade", "store.conflicts", "store.attribution", "store.validation"),
    "replication.patches",
    "replication.cluster_name",
    "replication.unrelated",
    *("store.countdown", "store.timer_changes", "store.undo_layers", "temporary.clock_skew"),
    *("gossip.settings", "gossip.wire", "gossip.swim", "gossip.serf"),
    *(
        "client.answers",
        "client.failover",
        "client.event_stream",
        "client.task_turn",
        "tasks.register",
        "strict.lineage",
        "rollouts.plan",
        "store.rebasing",
    ),
    *("client.flag_documents", "client.flag_rules", "client.flag_switch"),
)
"""Modules, and packages as a whole, that run in virtual time: no Twisted, clock, socket, log or global chance."""

STANDARD = (
    *("abc", "bisect", "collections", "contextlib", "copy", "dataclasses", "enum", "functools", "hashlib", "heapq"),
    *("hmac", "ipaddress", "itertools", "json", "math", "operator", "re", "struct", "types", "typing", "zlib"),
    *("array", "base64", "binascii", "codecs", "difflib", "marshal", "shlex", "string", "unicodedata"),
)
"""Modules of the standard library that pure code may import."""

LIBRARIES = {
    "gossip.wire": ("cryptography", "msgpack"),
    "gossip.serf": ("re2",),
    "store.schema": ("jsonschema_rs",),
    "common.packages": ("sys",),  # the name of the Python that runs
}
"""Other libraries that pure code may import."""


@cache
@cache
def modules() -> dict[str, ast.Module]:
    """Return the syntax tree of each module, by its name within the package."""
    found = {}
    for path in sorted(ROOT.rglob("*.py")):
        parts = path.relative_to(ROOT).with_suffix("").parts
        name = ".".join(parts[:-1] if parts[-1] == "__init__" else parts)
        found[name] = ast.parse(path.read_text(encoding="utf-8"), str(path))
    return found


def imports(tree: ast.AST) -> Iterator[str]:
    """Yield the full name of each thing that is imported anywhere in a tree, `from a import b` as `a.b`."""
    for node in ast.walk(tree):
        yield from _imported_by(node)


def own(names: Iterator[str] | list[str]) -> list[str]:
    """Return the names within the package, without `onevalue.`."""
    return [name.removeprefix("onevalue.") for name in names if name.startswith("onevalue.")]


def is_within(name: str, packages: tuple[str, ...]) -> bool:
    """Return whether a module is one of these, or in one of these."""
    return any(name == package or name.startswith(f"{package}.") for package in packages)


def when_imported(node: ast.AST) -> Iterator[ast.AST]:
    """Yield all nodes that run when a module is imported: not the bodies of functions, nor imports for types only."""
    for child in ast.iter_child_nodes(node):
        for_types = isinstance(child, ast.If) and ast.unparse(child.test) == "TYPE_CHECKING"
        if not isinstance(child, ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda) and not for_types:
            yield child
            yield from when_imported(child)


class ImportTests(SynchronousTestCase):
    """Imports point one way."""

    def test_every_part_has_its_place(self) -> None:
        """`onevalue/` has at most 13 entries besides guests and NAMES, and each is in the table."""
        parts = {name.partition(".")[0] for name in modules()} - {"", *NAMES}
        assert sorted(parts) == sorted(part for row in ROOMS for part in row)
        assert len(parts - {"__main__", *GUESTS}) <= 13

    def test_nobody_imports_a_guest(self) -> None:
        """Nor does one guest import another: each can go without a trace."""
        for name, tree in modules().items():
            own_folder = name.partition(".")[0]
            found = [each for each in own(imports(tree)) if each.partition(".")[0] in {*GUESTS} - {own_folder}]
            assert found == [], f"{name} imports {found}"

    def test_the_documentation_shows_who_imports_whom(self) -> None:
        """Draw the arrows from the imports, and look for the drawing in docs/architecture.md."""
        needs: dict[str, set[str]] = {part: set() for row in ROOMS[2:] for part in row}
        for name, tree in modules().items():
            part = name.partition(".")[0]
            needs.get(part, set()).update(each.partition(".")[0] for each in own(imports(tree)))
        arrows = {part: ", ".join(each for each in needs if each in found - {part}) for part, found in needs.items()}
        lines = [f"    {part:11} {others and f'-> {others}'}".rstrip() for part, others in arrows.items()]
        drawing = "\n".join(lines)
        page = (ROOT.parent / "docs" / "architecture.md").read_text(encoding="utf-8")
        assert drawing in page, f"docs/architecture.md needs this drawing:\n{drawing}"

    def test_parts_import_only_what_stands_below_them(self) -> None:
        """As the table says."""
        for name, tree in modules().items():
            part = name.partition(".")[0]
            rank = next((rank for rank, row in enumerate(ROOMS) if part in row), None)
            if rank is None:
                continue
            admitted = {part, "__version__", *(each for row in ROOMS[rank + 1 :] for each in row)}
            found = [each for each in own(imports(tree)) if each.partition(".")[0] not in admitted]
            assert found == [], f"{name} imports {found}"

    def test_no_modules_import_each_other_in_a_circle(self) -> None:
        """Not even through others."""
        trees = modules()
        needs = {
            name: {
                each if each in trees else each.rpartition(".")[0]
                for each in own([one for node in when_imported(tree) for one in _imported_by(node)])
            }
            & trees.keys() - {name}
            for name, tree in trees.items()
        }
        while ready := [name for name, others in needs.items() if not others]:
            for name in ready:
                del needs[name]
            needs = {name: others.difference(ready) for name, others in needs.items()}
        assert needs == {}

    def test_pure_code_knows_nothing_of_the_world(self) -> None:
        """Pure modules import pure modules, and a few of the standard library; time and chance are passed in."""
        trees = modules()
        pure = {name: tree for name, tree in trees.items() if is_within(name, PURE)}
        assert [each for each in PURE if each not in trees] == []
        for name, tree in pure.items():
            libraries = next((each for package, each in LIBRARIES.items() if is_within(name, (package,))), ())
            top = [each.partition(".")[0] for each in imports(tree)]
            assert [each for each in top if each not in {*STANDARD, *libraries, "onevalue"}] == [], name
            assert [each for each in own(imports(tree)) if not is_within(each, PURE)] == [], name

    def test_the_command_starts_without_twisted(self) -> None:
        """And so do plain Python programs: `onevalue get` takes less than 0.1 s."""
        trees = modules()
        admitted = ("__version__", *COMMANDS, *PURE)
        for name, tree in trees.items():
            if is_within(name, COMMANDS) and name not in WITH_TWISTED:
                top = [each for node in when_imported(tree) for each in _imported_by(node)]
                wrong = [each for each in own(top) if not is_within(each, admitted) or is_within(each, WITH_TWISTED)]
                assert wrong == [], name
                others = [each.partition(".")[0] for each in top]
                assert [each for each in others if each not in {*sys.stdlib_module_names, "onevalue"}] == [], name


COMMANDS = (
    "__main__",
    "client",
    "lib.garbage",
    *(f"rollouts.{name}" for name in ("command", "hosts", "rolling", "writes", "writes_by_id")),
)
"""What runs without a node."""

WITH_TWISTED = ("client.api", "client.watched_value")
"""The client for Twisted programs."""


class PackageTests(SynchronousTestCase):
    """Packages of others."""

    def test_each_package_that_is_imported_is_declared(self) -> None:
        """In setup.py. What comes only with another package is gone when that does without it."""
        needed = {each.partition(".")[0] for tree in modules().values() for each in imports(tree)}
        needed -= {*sys.stdlib_module_names, "onevalue", "tests"}
        requirements = re.findall(
            r'"([\w.-]+)(?:\[\w+\])?[<>]=', (ROOT.parent / "setup.py").read_text(encoding="utf-8")
        )
        declared = {_normal(each) for each in requirements}
        homes = packages_distributions()
        assert [each for each in sorted(needed) if declared.isdisjoint(map(_normal, homes[each]))] == []


def _normal(name: str) -> str:
    """Return the name of a package as package indexes compare it."""
    return re.sub(r"[-_.]+", "-", name).lower()


class ReactorTests(SynchronousTestCase):
    """The reactor is passed in."""

    def test_no_module_imports_the_reactor_at_its_top(self) -> None:
        """`tap` and `onevalue run` do so inside a function: the import chooses the reactor for good."""
        for name, tree in modules().items():
            everywhere = [each for each in imports(tree) if each.startswith("twisted.internet.reactor")]
            assert everywhere == [] or name in {"tap", "run"}, name
            top = [each for node in when_imported(tree) for each in _imported_by(node)]
            assert [each for each in top if each.startswith("twisted.internet.reactor")] == [], name

    def test_no_module_uses_global_chance(self) -> None:
        """A run could not be repeated; `tap` makes the one source of chance, and the simulator has its seeds."""
        for name, tree in modules().items():
            if name.partition(".")[0] not in {"tap", "simulation"}:
                assert [each for each in imports(tree) if each.partition(".")[0] == "random"] == [], name


class FormTests(SynchronousTestCase):
    """What every module keeps to."""

    def test_every_module_says_what_it_is(self) -> None:
        """By its docstring."""
        assert [name for name, tree in modules().items() if not ast.get_docstring(tree)] == []

    def test_nothing_iterates_over_a_set(self) -> None:
        """The order of a set changes with the hash seed, so a run would not repeat."""
        for name, tree in modules().items():
            for node in ast.walk(tree):
                if isinstance(node, ast.For | ast.comprehension):
                    assert not _is_set(node.iter), f"{name}, line {node.iter.lineno}"

    def test_every_unit_test_stands_in_a_class(self) -> None:
        """Trial runs no others, and pytest would start a reactor for them, which breaks those that follow."""
        for path in sorted(Path(__file__).parent.rglob("test_*.py")):
            found = [each.name for each in ast.parse(path.read_text("utf-8")).body if isinstance(each, ast.FunctionDef)]
            assert [name for name in found if name.startswith("test_")] == [], path


def _imported_by(node: ast.AST) -> list[str]:
    if isinstance(node, ast.Import):
        return [alias.name for alias in node.names]
    return [f"{node.module}.{alias.name}" for alias in node.names] if isinstance(node, ast.ImportFrom) else []


def _is_set(node: ast.expr) -> bool:
    called = isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id in {"set", "frozenset"}
    return called or isinstance(node, ast.Set | ast.SetComp)
