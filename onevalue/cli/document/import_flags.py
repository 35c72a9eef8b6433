"""The `import` subcommand: print another service's flags as YAML, offline."""

import argparse
from contextlib import suppress
from shlex import quote
from typing import TextIO

from onevalue.cli.inputs.sources import STANDARD_INPUT, content_of
from onevalue.cli.subcommand import CommandError, Exit, Subcommand, UsageError, key_path
from onevalue.common.errors import NoJsonError, RemoteProtocolError, TooLargeError
from onevalue.common.text.escaping import escape_controls
from onevalue.common.text.wording import counted, plural
from onevalue.document.formats.conversion import json_of
from onevalue.document.paths import path_text
from onevalue.document.values import VALUE_SIZE_DEFAULT, Value, canonical, parse_json, require_few_items, require_length
from onevalue.flags.export.key_tree import PATH_DEPTH_MAX
from onevalue.flags.imports.fields import FormatError
from onevalue.flags.imports.imported_flags import RESERVED_KEYS, ImportedFlags
from onevalue.flags.imports.services import SERVICES, Service, import_flags, service_of
from onevalue.flags.imports.yaml_file import document_of, yaml_of

FILE_SIZE_MAX = 256 * 1024 * 1024  # The services' files are many times as large as the flags in them.


def add_import_options(parser: argparse.ArgumentParser) -> None:
    parser.usage = f"%(prog)s {{{','.join(SERVICES)}}} FILE [options]"
    parser.description = """\
Print the flags of another service as YAML, for `onevalue apply`. Nothing is contacted.

  onevalue import launchdarkly latest-all.json --at .shop > flags.yaml
  onevalue import unleash features.json > flags.yaml

No user gains a flag, but a percentage selects other users. A flag that cannot be converted exactly is named on standard
error and in a comment. The output is then still complete, but the exit status is 1."""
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
        raise CommandError(f"cannot import {name}: {error}. {_remedy(service, data)}") from None
    out.write(yaml_of(imported))
    return _report(imported, err)


def _read(source: str, name: str) -> Value:
    content = content_of(source, FILE_SIZE_MAX)
    if len(content) > FILE_SIZE_MAX:
        raise CommandError(f"{name} exceeds {FILE_SIZE_MAX} bytes")
    try:
        return parse_json(json_of(content, source))
    except NoJsonError as error:
        raise CommandError(error.in_file(name)) from None


def _remedy(service: Service, data: Value) -> str:
    actual = service_of(data)
    if actual is not None and actual is not service:
        return f"It is from {actual.title}, so run `onevalue import {actual.name}`"
    return f"Pass the response of {service.title}'s {service.route}, as it was sent"


def _report(imported: ImportedFlags, err: TextIO) -> Exit:
    for flag in imported.flags:
        err.writelines(escape_controls(f"{flag.name}: {note}") + "\n" for note in flag.notes)
    inexact_count = sum(not flag.is_exact for flag in imported.flags)
    verdict = f"{inexact_count} {plural(inexact_count, 'is', 'are')} inexact" if inexact_count else "none is inexact"
    err.write(f"onevalue: converted {counted(len(imported.flags), 'flag')}; {verdict}\n")
    text = canonical(document_of(imported))
    try:
        require_length(text, VALUE_SIZE_DEFAULT)
        require_few_items(text, VALUE_SIZE_DEFAULT)
    except TooLargeError as error:
        err.write(f"onevalue: no node accepts all of these flags: {error}\n")
        return Exit.ERROR
    return Exit.ERROR if inexact_count else Exit.DONE


def refuse_unconverted(value: Value, source: str) -> None:
    """Raise CommandError for another service's file. A node would accept it, with its fields as switches."""
    if service := service_of(value):
        command = f"onevalue import {service.name} {quote(source)} > flags.yaml"
        raise CommandError(f"the flags are in {service.title}'s format. Convert them first: {command}")


def refuse_large_unconverted(source: str) -> None:
    """Do the same for a file that is too large to be a document, as the services' files often are."""
    if source != STANDARD_INPUT:  # it cannot be read again
        with suppress(RemoteProtocolError):
            refuse_unconverted(parse_json(content_of(source, FILE_SIZE_MAX)), source)


IMPORT = Subcommand(add_import_options, run_import)
