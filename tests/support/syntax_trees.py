"""Syntax trees of source files, shared by the tests that inspect the whole package."""

import ast
from functools import cache
from pathlib import Path


@cache
def parse(path: Path) -> ast.Module:
    """Return the syntax tree of a file."""
    return ast.parse(path.read_bytes(), str(path))


@cache
def walk(tree: ast.AST) -> list[ast.AST]:
    """Return all nodes of a tree."""
    return list(ast.walk(tree))
