"""What people see of a flag and do to it. The command and the page share this, so they switch a flag alike.

A change is a merge patch of the flag that names only the fields it is about, so concurrent edits of others survive.

flagd's DISABLED makes programs use the default in their code, which is usually true for a kill switch. A boolean flag
with rules is therefore turned off by wrapping them as `{"if": [true, "off", RULES]}`. Every provider evaluates that to
false, and it needs no field that flagd would reject.
"""

import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any

from onevalue.common.errors import RemoteProtocolError
from onevalue.document.flag_export import Export, ExportedFlag, Kind
from onevalue.document.flag_rules import PERCENT
from onevalue.document.paths import Path, find, path_text
from onevalue.document.values import Value, canonical, parse_json

Entry = tuple[str, str]
"""A list of an audience and a name in it, such as ("users", "acme"); or an attribute and its value."""


def percentage(text: str) -> Value:
    """Parse a percentage such as `25%` or `0.5%`, or raise RemoteProtocolError."""
    if not re.fullmatch(r"([0-9]{1,3}(\.[0-9]+)?|\.[0-9]+) ?%", text) or (number := float(text[:-1])) > PERCENT:
        raise RemoteProtocolError(f"{text!r} is not a percentage from 0% to 100%, such as 25% or 0.5%")
    return int(number) if number.is_integer() else number


def entry(text: str) -> Entry:
    """Parse `users=acme`, or raise RemoteProtocolError. The name is literal, whatever its characters."""
    kind, _, name = (each.strip() for each in text.partition("="))
    if not (kind and name) or re.search("[\ud800-\udfff]", text):
        raise RemoteProtocolError(f"{text!r} is not of the form users=acme, segments=staff or plan=pro")
    return kind, name


def attributes(entries: Iterable[Entry]) -> dict[str, Value]:
    """Return a user's attributes. A value is a string, unless it is JSON that keeps its spelling, unlike 1.10."""
    found: dict[str, Value] = {}
    for name, text in entries:
        found[name] = text
        with suppress(RemoteProtocolError):
            if not isinstance(value := parse_json(text.encode()), int | float) or canonical(value).decode() == text:
                found[name] = value
    return found


def flag_at(flags: Export, path: Path) -> ExportedFlag:
    """Return the flag at a path, or raise RemoteProtocolError with the reason why programs do not get one."""
    if (flag := flags.at(path)) is not None and flag.kind is not Kind.GROUP:
        return flag
    every = (*flags.named.values(), *(each for _, each in flags.shadowed))
    if fault := next((each.fault for each in every if each.path == path), ""):
        raise RemoteProtocolError(f"{path_text(path)} is invalid, so programs use the default in their code: {fault}")
    why = "a group of keys" if flag or path == ("flags",) else "missing, inside a flag or a list, or nested too deeply"
    raise RemoteProtocolError(f"{path_text(path)} is not a flag: it is {why}")


def problems_of(flags: Export, flag: ExportedFlag) -> list[str]:
    """Return why a valid flag may not do what it seems to."""
    found = [] if flag.audience is None else [f"{each}, so it matches nobody" for each in flag.audience.problems]
    if (winner := flags.named[flag.name]) is not flag:
        found.append(f"programs that ask for {flag.name} get {path_text(winner.path)} instead")
    return found


def explain(flag: ExportedFlag, user: str | None, context: Mapping[str, Value]) -> tuple[bool, str]:
    """Return the value of a flag with an audience for a user, and the reason."""
    audience: Any = flag.audience
    share = f", and not in the first {audience.percent:g}%" if user else ", and a percentage needs a user"
    match = audience.reason(user, context)
    reason = match or (f"not listed{share}" if audience.percent else "not listed")
    if flag.enabled:
        return bool(match), reason
    return False, f"the flag is off; when on, {'true' if match else 'false'}: {reason}"


def rules_of(flag: Mapping[str, Any]) -> tuple[Any, bool]:
    """Return the rules of a flag in flagd's format, and whether they are wrapped to turn it off."""
    match flag.get("targeting"), flag.get("variants"):
        case {"if": [True, str(name), dict(rules)]}, dict(variants) if variants.get(name) is False:
            return rules, True
    return flag.get("targeting"), False


def is_on(flag: ExportedFlag) -> bool:
    """Return the position of a flag's switch. If a boolean flag is on, some users may still get false."""
    source = flag.source
    if flag.kind is not Kind.FLAGD:
        return flag.enabled if flag.kind is Kind.AUDIENCE else source is True
    rules, is_wrapped = rules_of(source)
    serves = bool(rules) or not is_boolean(flag) or _default_value(flag) is True
    return source["state"] == "ENABLED" and serves and not is_wrapped


def is_boolean(flag: ExportedFlag) -> bool:
    return all(isinstance(each, bool) for each in find(flag.definition, ("variants",)).values())


def _default_value(flag: ExportedFlag) -> Any:
    return find(flag.definition, ("variants",)).get(flag.definition["defaultVariant"])


def describe(flag: ExportedFlag) -> str:
    """Say what programs get, as in `off; when on: 25% of users`."""
    source = flag.source
    if flag.audience is not None:
        when_on = flag.audience.describe()
    elif flag.definition["state"] != "ENABLED":
        return "disabled: programs use the default in their code"
    elif flag.kind is Kind.FLAGD and rules_of(source)[0]:
        when_on = "its targeting rules decide"
    elif (value := _default_value(flag)) is None:
        return "without a value: programs use the default in their code"
    elif isinstance(value, bool):
        return "on" if value else "off"
    else:
        return f"{canonical(value).decode()} for everyone"
    return f"on: {when_on}" if is_on(flag) else f"off; when on: {when_on}"


def switch(flag: ExportedFlag, *, on: bool, pending: Value = None) -> Value:
    """Return the merge patch that turns a flag on or off. Raise RemoteProtocolError if it is not a switch.

    The patch also names fields that already have their value, so that it ends or extends their overrides. `pending` is
    the flag in a running rollout.
    """
    source = flag.source
    if isinstance(source, bool):
        return on
    if flag.kind is Kind.AUDIENCE:
        return {"enabled": on}
    if flag.kind is not Kind.FLAGD:
        raise RemoteProtocolError(f"{path_text(flag.path)} is not a switch, so it has no on and off")
    if not is_boolean(flag):
        return {"state": "ENABLED" if on else "DISABLED"}
    patch: dict[str, Value] = {"state": "ENABLED"} if on or source["state"] != "ENABLED" else {}
    rules, is_wrapped = rules_of(source)
    if rules and on:
        return {**patch, "targeting": {"if": None, **rules}} if is_wrapped or "if" not in rules else patch
    variants = source["variants"]
    if (variant := next((name for name in variants if name and variants[name] is on), None)) is None:
        variant = "on" if on else "off"
        while variant in variants:
            variant += "_"
        patch["variants"] = {variant: on}
    if rules:
        return {**patch, "targeting": {**dict.fromkeys(rules), "if": [True, variant, rules]}}
    if not on and find(pending, ("targeting",), None):  # canaries would keep their rules
        patch["targeting"] = None
    return {**patch, "defaultVariant": variant}


def audience_patch(flag: Value, percent: Value, entries: Mapping[Entry, bool]) -> dict[str, Value]:
    """Return the merge patch of a flag that sets its percentage, unless None, and adds (True) or removes entries."""
    patch: dict[str, Any] = {} if percent is None else {"percent": percent}
    for (kind, name), is_added in entries.items():
        if kind == "percent" or not isinstance(listed := find(flag, ("enabled_for", kind), {}), dict):
            raise RemoteProtocolError(f'{path_text(("enabled_for", kind))} is not a list of the form {{"acme": true}}')
        if is_added or listed:  # a removal creates no list
            patch.setdefault(kind, {})[name] = is_added or None
    return {"enabled_for": patch} if patch else {}
