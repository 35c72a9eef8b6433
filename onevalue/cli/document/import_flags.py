"""The `import` subcommand: print another service's flags as YAML, offline."""

import argparse
from collections.abc import Iterator
from typing import TextIO

from onevalue.cli.inputs.sources import STANDARD_INPUT, content_of
from onevalue.cli.subcommand import Exit, Subcommand, UsageError, key_path
from onevalue.common.errors import NoJsonError, RemoteProtocolError, TooLargeError
from onevalue.common.monitoring.problems import NAMED_MAX
from onevalue.common.text.escaping import escape_controls
from onevalue.common.text.wording import counted, first_few, plural
from onevalue.document.formats.conversion import json_of
from onevalue.document.paths import path_text
from onevalue.document.values import VALUE_SIZE_DEFAULT, Value, canonical, parse_json, require_few_items, require_length
from onevalue.flags.export.key_tree import PATH_DEPTH_MAX
from onevalue.flags.imports.fields import FormatError
from onevalue.flags.imports.imported_flags import RESERVED_KEYS, ImportedFlags
from onevalue.flags.imports.notes import Kind, Note
from onevalue.flags.imports.services import SERVICES, Service, import_flags
from onevalue.flags.imports.unconverted import FILE_SIZE_MAX, service_of
from onevalue.flags.imports.yaml_file import document_of, yaml_of


def add_import_options(parser: argparse.ArgumentParser) -> None:
    parser.usage = f"%(prog)s {{{','.join(SERVICES)}}} FILE [options]"
    parser.description = """\
Print the flags of another service as YAML, for `onevalue apply`. Nothing is contacted.

  onevalue import launchdarkly latest-all.json --at .shop > flags.yaml
  onevalue import unleash features.json > flags.yaml

No user gains a flag, but a percentage selects other users. A flag that cannot be converted exactly is named on standard
error and in a comment. The output is then still complete, but the exit status is 1. If FILE cannot be read or
converted, nothing is printed, and the status is 2."""
    parser.add_argument("service", choices=SERVICES, help="the service that the file comes from")
    parser.add_argument(
        "file",
        metavar="FILE",
        help="LaunchDarkly's /sdk/latest-all, or Unleash's /api/client/features or export; - reads standard input",
    )
    parser.add_argument(
        "--at",
        type=key_path,
        metavar="PATH",
        help="the group for the flags, such as .shop (default: the top level, or a group for each project of Unleash)",
    )


def run_import(options: argparse.Namespace, out: TextIO, err: TextIO) -> int:
    group = options.at
    if group and (len(group) >= PATH_DEPTH_MAX or not RESERVED_KEYS.isdisjoint(group)):
        raise UsageError(f"--at: {path_text(group)} cannot be a group of flags. Choose one such as .shop")
    service = SERVICES[options.service]
    name = "standard input" if options.file == STANDARD_INPUT else options.file
    data = _read(options.file, name)
    try:
        imported = import_flags(service, data, group)
    except FormatError as error:
        raise UsageError(f"cannot import {name}: {error}. {_remedy(service, data)}") from None
    out.write(yaml_of(imported))
    return _report(imported, err)


def _read(source: str, name: str) -> Value:
    try:
        content = content_of(source, FILE_SIZE_MAX)
    except OSError as error:
        raise UsageError(f"{escape_controls(name)} cannot be read: {error.strerror}") from None
    if len(content) > FILE_SIZE_MAX:
        raise UsageError(f"{name} exceeds {FILE_SIZE_MAX} bytes")
    try:
        return parse_json(json_of(content, source))
    except NoJsonError as error:
        raise UsageError(error.in_file(name)) from None
    except RemoteProtocolError as error:
        raise UsageError(f"{name}: {error}") from None


def _remedy(service: Service, data: Value) -> str:
    actual = service_of(data)
    if actual is not None and actual != service.title:
        return f"It is from {actual}, so run `onevalue import {actual.lower()}`"
    return f"Pass the response of {service.title}'s {service.route}, as it was sent"


def _report(imported: ImportedFlags, err: TextIO) -> Exit:
    err.writelines(f"{escape_controls(line)}\n" for line in _note_lines(imported))
    err.write(f"onevalue: {_summary(imported)}\n")
    text = canonical(document_of(imported))
    try:
        require_length(text, VALUE_SIZE_DEFAULT)
        require_few_items(text, VALUE_SIZE_DEFAULT)
    except TooLargeError as error:
        err.write(f"onevalue: no node accepts all of these flags: {error}\n")
        return Exit.ERROR
    return Exit.DONE if all(flag.is_exact for flag in imported.flags) else Exit.ERROR


def _note_lines(imported: ImportedFlags) -> Iterator[str]:
    """Flags that have the same hint share a line, because hundreds of hints would hide the other notes."""
    names_by_hint: dict[Note, list[str]] = {}
    for flag in imported.flags:
        for note in flag.notes:
            if note.kind is Kind.HINT:
                names_by_hint.setdefault(note, []).append(flag.name)
            else:
                yield f"{flag.name}: {note}"
    for hint, names in names_by_hint.items():
        yield f"{first_few(names, NAMED_MAX)}: {hint}"


def _summary(imported: ImportedFlags) -> str:
    inexact_count = sum(not flag.is_exact for flag in imported.flags)
    partial_count = sum(flag.is_partial for flag in imported.flags)
    verdicts = []
    if inexact_count:
        verdicts.append(f"{inexact_count} {plural(inexact_count, 'is', 'are')} inexact")
    if partial_count:
        verdicts.append(f"{partial_count} {plural(partial_count, 'selects', 'select')} other users")
    return f"converted {counted(len(imported.flags), 'flag')}; {', and '.join(verdicts) or 'none is inexact'}"


IMPORT = Subcommand(add_import_options, run_import)
