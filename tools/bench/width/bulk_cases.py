"""Requests and commands that concern most of the document. Each case gets a node of its own."""

import json

import yaml

from onevalue.document.paths import leaves, with_keys
from onevalue.document.values import Value
from tools.bench.width.cases import Case, Operator, command, nothing

KEYS_PER_FLAG = 15
OVERRIDES_PER_KEY = 8


def _patch_document(operator: Operator) -> None:
    operator.patch(operator.company.document)


def _patch_changed_document(operator: Operator) -> None:
    operator.patch(_changed(operator.company.document))


def _changed(document: Value) -> Value:
    """Change each switch, percentage and label."""
    changes: list[tuple[tuple[str, ...], Value]] = []
    for path, value in leaves(document):
        if isinstance(value, bool) and path[-2] not in {"users", "segments"}:
            changes.append((path, not value))
        elif path[-1] == "percent":
            changes.append((path, (value + 1) % 100))
        elif path[-1] in {"owner", "description"}:
            changes.append((path, f"{value}2"))
    return with_keys(document, changes)


def _write_many_switches(operator: Operator) -> None:
    """Add switches that are on, and then turn them off."""
    names = [f"s{number}" for number in range(KEYS_PER_FLAG * operator.company.flag_count)]
    for is_on in (True, False):
        operator.patch({"bulk": dict.fromkeys(names, is_on)}, "?force=true")


def _preview_undo(operator: Operator) -> None:
    operator.node.request("GET", "/v1/undo")


def _override_half(operator: Operator) -> None:
    """Each override is shorter than the last one, so it covers that one instead of ending it."""
    number = operator.next_number()
    paths = operator.company.flags[: operator.company.flag_count // 2]
    patch = with_keys({}, [((*path, "enabled"), number % 2 == 0) for path in paths])
    operator.patch(patch, f"?for={36_000 - 600 * number}&author=operator{number}")


def _stack_overrides(operator: Operator) -> None:
    for _ in range(OVERRIDES_PER_KEY):
        _override_half(operator)


def _save_formats(operator: Operator) -> None:
    text = json.dumps(operator.company.document, indent=2)
    (operator.directory / "value.json").write_text(text)
    (operator.directory / "value.yaml").write_text(yaml.safe_dump(json.loads(text)))  # parsed anew, to avoid aliases


RESTORE = Case(
    "`restore --overwrite`, after every flag has changed",
    command("restore saved.backup --overwrite --yes"),
    _patch_changed_document,
    command("backup saved.backup"),
)

NODE_CASES = (
    Case("`PATCH` of the document, unchanged", _patch_document),
    Case("`PATCH` of the document, with every flag changed", _patch_changed_document, _patch_document),
    Case(
        f"`GET /v1/undo`, after a write of {KEYS_PER_FLAG} switches per flag",
        _preview_undo,
        nothing,
        _write_many_switches,
    ),
    Case("a ninth override on half of the flags", _override_half, nothing, _stack_overrides),
    Case("the web UI's first screen, after every flag has changed", Operator.open_web_ui, _patch_changed_document),
    RESTORE,
)

COMMAND_CASES = (
    Case("`check` of JSON", command("check value.json"), nothing, _save_formats),
    Case("`check` of YAML", command("check value.yaml"), nothing, _save_formats),
    RESTORE,
)
