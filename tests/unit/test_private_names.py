"""Private names of other packages: those in use still exist, and only web/server/ uses Twisted's."""

import ast
import re
import sys
from argparse import ArgumentParser
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

import pytest
from prometheus_client import ProcessCollector
from twisted.trial.unittest import SynchronousTestCase

import onevalue
from onevalue.web.server.private_names import PRIVATE_NAMES, check_private_names
from tests.support.project.syntax_trees import parse, walk

ROOT = Path(onevalue.__file__).parent
FRAMEWORKS = ("twisted", "klein", "treq", "werkzeug")
NAMED_TUPLE_API = {"_asdict", "_fields", "_make", "_replace"}

USED: dict[str, tuple[type, str]] = {
    "features/metrics/exposition.py": (ProcessCollector, "_boot_time"),
    "cli/main.py": (ArgumentParser, "_negative_number_matcher _get_positional_actions _option_string_actions"),
    "cli/completion.py": (ArgumentParser, "_actions"),
    "cli/rollouts/options.py": (ArgumentParser, "_ActionsContainer"),
    "cli/rollouts/preparation.py": (ArgumentParser, "_ActionsContainer"),
}
"""For each module of onevalue the class of the other package, and its private names."""


def is_private(name: str) -> bool:
    """Return whether a name has a leading underscore and is not a special method."""
    return name.startswith("_") and not name.endswith("__")


def defined_names(tree: ast.AST) -> Iterator[str]:
    """Yield the functions, variables and attributes of `self` that a module defines."""
    for node in walk(tree):
        match node:
            case ast.FunctionDef(name) | ast.AsyncFunctionDef(name) | ast.Name(name, ast.Store()):
                yield name
            case ast.Attribute(ast.Name("self"), name, ast.Store()):
                yield name


def foreign_names(tree: ast.AST, own: set[str]) -> Iterator[str]:
    """Yield the private names that a module imports from a framework, or accesses although no module defines them."""
    for node in walk(tree):
        match node:
            case ast.ImportFrom(str(module), names) if module.startswith(FRAMEWORKS):
                yield from filter(is_private, [*module.split("."), *(each.name for each in names)])
            case ast.Attribute(attr=name) | ast.Call(ast.Name("getattr" | "setattr"), [_, ast.Constant(str(name)), *_]):
                if is_private(name) and name not in own:
                    yield name


def overridden_names(path: Path) -> Iterator[str]:
    """Yield the private methods of a framework's classes that the classes of a module override."""
    module = import_module(".".join(path.relative_to(ROOT.parent).with_suffix("").parts))
    for each in vars(module).values():
        if isinstance(each, type) and each.__module__ == module.__name__:
            for base in (base for base in each.__mro__ if base.__module__.startswith(FRAMEWORKS)):
                yield from (name for name in vars(each) if is_private(name) and callable(vars(base).get(name)))


class PrivateNamesTests(SynchronousTestCase):
    def test_the_private_names_in_use_still_exist(self) -> None:
        check_private_names()
        for module, (owner, names) in USED.items():
            files = [getattr(sys.modules[each.__module__], "__file__", None) or "" for each in owner.__mro__]
            source = "".join(Path(file).read_text("utf-8") for file in files if file.endswith(".py"))
            missing = [name for name in names.split() if not re.search(rf"\b{name}\b", source)]
            where = f"{owner.__module__}.{owner.__qualname__}"
            assert missing == [], f"this version of {where} lacks names that onevalue/{module} uses"

    @pytest.mark.slow
    def test_only_the_web_server_uses_those_of_twisted(self) -> None:
        """Outside web/server/, allow only the listed names, none of which may belong to a framework."""
        trees = {path: parse(path) for path in ROOT.rglob("*.py") if not path.stem.startswith("__")}
        outside = {path: tree for path, tree in trees.items() if not path.is_relative_to(ROOT / "web/server")}
        own = NAMED_TUPLE_API.union(*map(defined_names, trees.values()))
        for path, tree in outside.items():
            owner, listed = USED.get(path.relative_to(ROOT).as_posix(), (object, ""))
            assert not owner.__module__.startswith(FRAMEWORKS), path
            assert {*foreign_names(tree, own), *overridden_names(path)} <= set(listed.split()), path

    def test_a_starting_node_checks_each_name_that_the_web_server_uses(self) -> None:
        trees = {path: parse(path) for path in ROOT.glob("web/server/[!_]*.py")}
        own = NAMED_TUPLE_API.union(*map(defined_names, trees.values()))
        checked = set().union(*PRIVATE_NAMES.values())
        for path, tree in trees.items():
            assert {*foreign_names(tree, own), *overridden_names(path)} <= checked, path
