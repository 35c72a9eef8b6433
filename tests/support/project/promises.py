"""The public interface (docs/reference/guarantees.md) as lines of text, for comparison with tests/data/promised.txt.

Each function yields one kind of line, from the code or from a node's responses. Additions to the product only add
lines, so a missing line means a breaking change. Edit a line by hand only to strengthen a promise, such as when an
optional field becomes required.
"""

import argparse
import inspect
import json
import re
from collections.abc import Iterator, Mapping
from importlib import import_module
from itertools import filterfalse
from pathlib import Path
from pkgutil import resolve_name
from typing import Any

from prometheus_client.parser import text_string_to_metric_families

import onevalue
from onevalue import client
from onevalue.cli import main
from onevalue.cli.subcommand import Exit
from onevalue.features.redis.commands import COMMANDS as REDIS_COMMANDS
from onevalue.flags.review.findings import Code, Level
from onevalue.gossip.agent.rpc import REQUESTS as RPC_COMMANDS
from onevalue.node.options.config import OPTIONS
from onevalue.node.options.parser import Options
from onevalue.node.service import Node
from onevalue.tap import makeService
from onevalue.web.openapi.components import ANYWHERE

ROOT = Path(__file__).parents[3]
PROMISED = ROOT / "tests" / "data" / "promised.txt"

INTERNAL_ROUTES = (
    "/notify",
    "/strict",
    "/peer/audit",
    "/peer/heartbeats",
    "/peer/tokens",
    "/peer/token-users",
    "/v1/backup",
    "/v1/hand-off",
    "/v1/ramp",
    "/page/{name}",
    "/v1/page/keys",
    "/v1/page/preview",
)
"""Routes that only nodes, their page and the command use."""

INTERNAL_METHODS = {
    "Node": {"add", "log"},
    "Nodes": {"ask", "cluster_names", "find", "post", "read", "send", "stream", "whole", "write"},
    "Reading": {"at", "copied", "on", "without_rollout"},
    "TwistedWatch": {"changed"},
    "Watched": {"reading"},
}
"""By class, the public methods and properties that are not for users. All others are promised."""

PUBLIC_ATTRIBUTES = {"__aiter__", "__iter__", "generation", "ready", "staleness_s", "state", "tag", "trouble", "value"}
"""The attributes and special methods that are promised on each exported class that has them."""

PUBLIC_CONSTRUCTORS = {"Client", "FixedFlags", "Nodes", "Provider"}
"""The exported classes that programs instantiate themselves."""

HEAD = "# What programs rely on: docs/reference/guarantees.md. `make promises` adds new lines. None may go.\n"


def promised() -> set[str]:
    """Return the recorded lines."""
    return {line for line in PROMISED.read_text(encoding="utf-8").splitlines() if not line.startswith("#")}


def record(lines: set[str]) -> None:
    PROMISED.write_text(HEAD + "".join(f"{line}\n" for line in sorted(promised() | lines)), encoding="utf-8")


def difference(recorded: set[str], today: set[str]) -> str:
    """Describe removed and added lines and what to do about them, or return an empty string."""
    parts = (
        ("Programs rely on this, and it has gone. Bring it back:", recorded - today),
        ("This is new. If it is to be permanent, record it with `make promises`:", today - recorded),
    )
    return "\n".join("\n  ".join([what, *sorted(lines)]) for what, lines in parts if lines)


# The command and the options ------------------------------------------------------------------------------------------


def commands() -> Iterator[str]:
    """Yield the verbs of the command with their options and arguments, and the exit statuses."""
    for verb, (module, name, _) in main.SUBCOMMANDS.items():
        yield f"onevalue {verb}"
        if verb != main.RUN:
            parser = main._parser(verb, getattr(import_module(module), name))
            yield from (f"onevalue {verb} {each}" for each in _arguments(parser))
    yield from (f"exit status {each.value}: {each.name.lower()}" for each in Exit)


def _arguments(parser: argparse.ArgumentParser) -> Iterator[str]:
    place = 0
    for action in parser._actions:
        names = [f"{flag}{'' if action.nargs == 0 else '='}" for flag in action.option_strings]
        if not names:
            place += 1
            names = [f"argument {place}{action.nargs or ''}"]  # ? means optional, * any number
            if action.nargs == "?":  # scripts that pass it work as if it were required
                yield f"argument {place}"
        for name in names:
            yield name
            yield from (f"{name} {choice}" for choice in action.choices or ())


def options() -> Iterator[str]:
    """Yield the options of `onevalue run` and `twistd onevalue`, with those defaults that are one word."""
    yield from (f"option --{name}" for name in Options({}).longOpt)
    for each in OPTIONS.values():
        if word := re.match(r"`?([\w.]+)`?(?:$|[,:]| \()", each.default):
            yield f"option --{each.name} default {word[1]}"


def variables() -> Iterator[str]:
    """Yield the environment variables: those of options, and those named in the code."""
    yield from (f"variable {name}" for each in OPTIONS.values() for name in (each.variable, each.also) if name)
    for path in Path(onevalue.__file__).parent.rglob("*.py"):
        names = re.findall(r'"(ONEVALUE_[A-Z_]+)"|environ\.(?:get|pop)\("([A-Z_]+)"', path.read_text(encoding="utf-8"))
        yield from (f"variable {ours or others}" for ours, others in names)


def prints(command: str, output: str) -> Iterator[str]:
    """Yield the columns in the first line that a command prints in a pipe."""
    line = re.sub(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ", "(time)", output.partition("\n")[0])
    yield from (f"onevalue {command} prints {place}: {cell}" for place, cell in enumerate(re.split(" {2,}", line), 1))


def rows(command: str, output: str) -> Iterator[str]:
    """Yield the names of the lines that a command prints in a pipe."""
    yield from (f"onevalue {command} prints {name}" for name in re.findall(r"^\w+", output, re.MULTILINE))


# HTTP -----------------------------------------------------------------------------------------------------------------


def routes(document: Mapping[str, Any]) -> Iterator[str]:
    """Yield the routes of an OpenAPI document with their parameters, bodies, statuses and response fields."""
    parts = document["components"]
    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            route = f"{method.upper()} {path}"
            if path in INTERNAL_ROUTES:
                continue
            yield f"{route} operation {operation['operationId']}"  # generated clients have a function of this name
            for parameter in filterfalse(_is_internal, operation["parameters"]):
                name, schema = f"{route} {parameter['in']} {parameter['name']}", parameter["schema"]
                yield name
                if "default" in schema:
                    yield f"{name} default {json.dumps(schema['default'])}"
                yield from _fields(schema, parts, name)
            yield from _contents(operation.get("requestBody", {}), parts, f"{route} takes ")
            yield from _contents(operation["responses"]["200"], parts, f"{route} answers ")
            yield from (
                f"{route} status {each}" for each in operation["responses"] if int(each) not in {200, *ANYWHERE}
            )
    yield from _fields(parts["schemas"]["Problem"], parts, "errors answer ")


def _is_internal(described: Mapping[str, Any]) -> bool:
    return str(described.get("description", "")).startswith("internal:")


def _contents(described: Mapping[str, Any], parts: Mapping[str, Any], place: str) -> Iterator[str]:
    for kind, content in described.get("content", {}).items():
        yield f"{place}{kind}"
        yield from _fields(content["schema"], parts, place)


def _fields(schema: Mapping[str, Any], parts: Mapping[str, Any], place: str) -> Iterator[str]:
    """Yield the fields of a JSON Schema, with `?` for optional ones, and their enum values."""
    schema = _whole(schema, parts)
    for each in (*schema.get("allOf", ()), *schema.get("anyOf", ())):
        yield from _fields(each, parts, place)
    for name, each in schema.get("properties", {}).items():
        if _is_internal(each):
            continue
        kinds = _whole(each, parts).get("type", "any")
        kind = kinds if isinstance(kinds, str) else "|".join(sorted(kinds))
        yield f"{place}.{name}{'' if name in schema.get('required', ()) else '?'} {kind}"
        yield from _fields(each, parts, f"{place}.{name}")
    for name, each in schema.get("x-events", {}).items():
        yield f"{place}event {name}"
        yield from _fields(each, parts, f"{place}event {name} ")
    yield from (f"{place} = {word}" for word in schema.get("enum", ()))
    if "items" in schema:
        yield from _fields(schema["items"], parts, f"{place}[]")


def _whole(schema: Mapping[str, Any], parts: Mapping[str, Any]) -> Mapping[str, Any]:
    """Resolve a schema reference."""
    found: Mapping[str, Any] = parts["schemas"][schema["$ref"].rpartition("/")[2]] if "$ref" in schema else schema
    return found


def status(response: Mapping[str, Any], described: set[str]) -> Iterator[str]:
    """Yield the fields of GET /v1/status that its schema leaves open, except those of `engine`."""
    known = {line.rpartition(" ")[0].rstrip("?") for line in described}
    fields = _names({**response, "engine": None}, "GET /v1/status answers ")
    yield from (field for field in fields if field not in known)


def _names(document: Mapping[str, Any], place: str) -> Iterator[str]:
    for name, inner in document.items():
        yield f"{place}.{name}"
        for each in inner if isinstance(inner, list) else [inner]:
            if isinstance(each, dict):
                yield from _names(each, f"{place}.{name}{'[]' if isinstance(inner, list) else ''}")


def metrics(scraped: str) -> Iterator[str]:
    """Yield the names and labels of the metrics in the response to GET /metrics."""
    for name, labels in re.findall(r"^(onevalue_\w+)(?:\{(.*)\})? ", scraped, re.MULTILINE):
        yield f"metric {name}"
        yield from (f"metric {name} label {label}" for label in re.findall(r'(\w+)="', labels))


def unsampled_metrics(scraped: str) -> set[str]:
    """Return the metrics that the code declares, and that `metrics` would miss because the response has no sample."""
    families = list(text_string_to_metric_families(scraped))
    declared = {family.name for family in families}  # including those whose names are computed
    for path in (ROOT / "onevalue" / "features").rglob("*.py"):
        declared.update(re.findall(r'"(onevalue_\w+)"', path.read_text(encoding="utf-8")))
    return declared - {family.name for family in families if family.samples}


def protocols() -> Iterator[str]:
    """Yield the commands of Serf's RPC and of the Redis protocol."""
    yield from (f"rpc {name}" for name in RPC_COMMANDS)
    yield from (f"redis {name.decode()}" for name in REDIS_COMMANDS)


# The document ---------------------------------------------------------------------------------------------------------

_USERS = (
    {"user": "ann", "plan": "pro", "org": "acme", "seats": 50, "app": "2.10.0", "email": "ann@shop.example"},
    {"user": "bob", "plan": "free", "org": "initech", "seats": 5, "app": "2.9.1", "email": "bob@mail.example"},
    {"user": "eve", "plan": "pro", "org": "umbrella", "seats": "80", "app": "3", "email": "eve@mail.example"},
    {"user": "kim"},
)
_RULES = (
    {"plan": "pro", "org": ["acme", "initech"]},
    {"plan": ["pro", "free"], "percent": 50},
    {"percent": 50, "percent_by": "org"},
    {"plan": {"not": "free"}},
    {"email": {"starts_with": "bob@"}},
    {"email": {"ends_with": "@shop.example"}},
    {"seats": {"at_least": 50}},
    {"seats": {"below": 50}},
    {"app": {"version_at_least": "2.10"}},
    {"app": {"version_below": "2.10"}},
)


def flag_forms() -> Iterator[str]:
    """Yield the kinds of findings, and the forms of rules, variants and exceptions, each with what four users read."""
    yield from (f"finding code {code}" for code in Code)
    yield from (f"finding level {level}" for level in Level)
    everyone = {"enabled": True, "enabled_for": {"percent": 100}}
    for rule in _RULES:
        yield _reads("enabled", {"x": {**everyone, "enabled_for": {"rules": {"r": rule}}}})
    yield _reads("enabled", {"x": {**everyone, "disabled_for": {"rules": {"r": {"plan": "free"}}}}})
    yield _reads("variant", {"x": {**everyone, "split": {"dark": 1, "light": 3}}})
    for_ann = {"enabled": True, "enabled_for": {"users": ["ann"]}}
    for_pro = {"enabled": True, "enabled_for": {"plan": "pro"}}
    yield _reads("get", {"x": 1, "a": for_ann, "b": for_pro, "exceptions": {"x": {"a": 2, "b": 3}}})


def _reads(method: str, document: Mapping[str, Any]) -> str:
    read = getattr(onevalue.FixedFlags(document), method)
    return f"document {json.dumps(document)} gives {json.dumps([read('x', **user) for user in _USERS])}"


# Python ---------------------------------------------------------------------------------------------------------------


def python() -> Iterator[str]:
    """Yield the importable names with their parameters, the methods of classes, and their public attributes."""
    loaded_later = re.findall(r"import (\w+) as \1$", inspect.getsource(onevalue), re.MULTILINE)
    errors = [name for name in client.__all__ if name.endswith("Error")]
    functions = import_module("onevalue.aio").__all__
    modules = {
        "onevalue": (*functions, *loaded_later),
        "onevalue.aio": functions,
        "onevalue.client": client.__all__,
        "onevalue.errors": errors,
        "onevalue.openfeature": ("Provider",),
        "onevalue.common.errors": errors,  # programs have been told to import them from here
    }
    for module, names in modules.items():
        for name in names:
            try:
                found = resolve_name(f"{module}.{name}")
            except (ImportError, AttributeError):  # it has gone
                continue
            yield f"python {module}.{name}"
            if inspect.isclass(found):
                yield from _members(f"python {module}.{name}", found)
            elif callable(found):
                yield from _parameters(f"python {module}.{name}", found)


def embedding() -> Iterator[str]:
    """Yield what an application needs to embed a node, and the node's methods."""
    yield from _parameters("python onevalue.tap.Options", Options)
    yield from _parameters("python onevalue.tap.makeService", makeService)
    for member in _methods(Node):
        yield from _member("python onevalue.tap.makeService()", Node, member)


def _methods(kind: type) -> set[str]:
    """Return the public methods and properties that OneValue defines for a class, except the internal ones."""
    names = set()
    for base in kind.__mro__:
        if not base.__module__.startswith("onevalue"):
            continue
        for name, member in vars(base).items():
            if not name.startswith("_") and (inspect.isroutine(member) or isinstance(member, property)):
                names.add(name)
    return names - INTERNAL_METHODS.get(kind.__name__, set())


def _member(name: str, kind: type, member: str) -> Iterator[str]:
    yield f"{name}.{member}"
    if inspect.isfunction(found := getattr(kind, member, None)):
        yield from _parameters(f"{name}.{member}", found)


def _members(name: str, kind: type) -> Iterator[str]:
    yield from (f"{name} is a {base.__name__}" for base in kind.__mro__[1:] if base.__module__.startswith("onevalue"))
    if kind.__name__ in PUBLIC_CONSTRUCTORS:
        yield from _parameters(name, kind)
    # A class does not know the attributes that its `__init__` sets, nor the fields of a dataclass.
    attributes = re.findall(r"^ {4}(?: {4}self\.)?(\w+)(?::| =) ", inspect.getsource(kind), re.MULTILINE)
    public = PUBLIC_ATTRIBUTES & {*dir(kind), *attributes}
    for member in public | _methods(kind):
        yield from _member(name, kind, member)


def _parameters(name: str, function: Any) -> Iterator[str]:
    """Yield the parameters, with the position of those that can be positional."""
    given = [each for each in inspect.signature(function).parameters.values() if each.name != "self"]
    for place, each in enumerate(given, 1):
        default = "" if each.default is each.empty else f" = {each.default!r}"
        if not default.startswith(" = <"):  # an object that only the package itself passes
            yield f"{name} takes {'' if each.kind is each.KEYWORD_ONLY else f'{place}: '}{each.name}{default}"
