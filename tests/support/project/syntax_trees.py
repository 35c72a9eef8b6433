"""Syntax trees of source files, shared by the tests that inspect the whole package."""

import ast
from functools import cache
from pathlib import Path


@cache
def parse(path: Path) -> ast.Module:
    return ast.parse(path.read_bytes(), str(path))


@cache
def walk(tree: ast.AST) -> list[ast.AST]:
    return list(ast.walk(tree))
