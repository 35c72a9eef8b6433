"""The verb `check`: say whether a node would take the value in a file. It asks no node."""

import argparse
from typing import TextIO

from onevalue.cli.flag_warnings import tell_cautions
from onevalue.cli.sources import content_of, value_from
from onevalue.cli.subcommand import CommandError, Exit, Subcommand, printable
from onevalue.cli.value_arguments import FILE_MARK, typed_value
from onevalue.common.errors import ConfigError
from onevalue.document.values import VALUE_SIZE_DEFAULT, Value
from onevalue.store.schema import SCHEMA_SIZE_MAX, Schema


def add_check_options(parser: argparse.ArgumentParser) -> None:
    """Add the description and the options of `check`."""
    parser.usage = "%(prog)s FILE [options]"
    parser.description = """\
Say whether a node would take the value in a file: for tests, before somebody writes it. No node is asked.

  onevalue check value.json                         strict JSON, and not too large
  onevalue check value.json --schema schema.json    and as `onevalue run --schema` wants it
  jq .flags all.json | onevalue check -             from standard input"""
    parser.add_argument("file", metavar="FILE", help="the value as JSON; - reads standard input")
    parser.add_argument("--schema", metavar="FILE", help="a JSON Schema that the value must fit")


def check(options: argparse.Namespace, out: TextIO, err: TextIO) -> int:
    """Check the value in a file. Raise what says why no node would take it."""
    schema = None if options.schema is None else _schema(options.schema)
    err.writelines(f"onevalue: {printable(each)}\n" for each in (schema.warnings if schema else ()))
    value = _value(options.file, err)
    refusal = None if schema is None else schema.refusal(value)
    if refusal is not None:
        raise CommandError(refusal)
    out.write(f"{options.file}: a node would take this value\n")
    tell_cautions(value, "a node would take this", err)
    return Exit.DONE


def _value(source: str, err: TextIO) -> Value:
    """Return the value in a file, or the one that was typed in place of its name."""
    try:
        return value_from(source.removeprefix(FILE_MARK), VALUE_SIZE_DEFAULT, err=err)
    except FileNotFoundError:
        if source[:1] not in {"{", "["}:
            raise
        return typed_value(source, err=err)


def _schema(path: str) -> Schema:
    try:
        return Schema(content_of(path, SCHEMA_SIZE_MAX), path)
    except ValueError as error:
        raise ConfigError(f"--schema: {path} {error}") from None


CHECK = Subcommand(add_check_options, check)
