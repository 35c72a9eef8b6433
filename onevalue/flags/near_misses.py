"""Recognize what is almost a flag, or almost an entry of an audience, and show the right form.

These are guesses about what the author meant. They never change what programs get.
"""

import re
from collections.abc import Iterator, Mapping

from onevalue.document.paths import Path
from onevalue.document.values import Value, canonical
from onevalue.flags.audiences.spellings import BUILT_IN_LISTS, names_of, percent_of
from onevalue.flags.flagd.rules import PERCENT, shown
from onevalue.flags.shapes import DISABLED_FOR, ENABLED_FOR

# The names in these tables are folded: in lower case, and without separators.
_FIELDS = {
    "enabledfor": ENABLED_FOR,
    "enablefor": ENABLED_FOR,
    "disabledfor": DISABLED_FOR,
    "disablefor": DISABLED_FOR,
}
_EXCLUSIONS = {"exclude", "excluded", "except"}
_ENTRIES = {
    "percent": "percent",
    "percentage": "percent",
    "rollout": "percent",
    "users": "users",
    "user": "users",
    "segments": "segments",
    "segment": "segments",
}
_LABELS = {"description", "owner"}
_EVERYONE = {"everyone", "everybody", "all"}

_SEPARATORS = re.compile(r"[-_ ]")
_PATTERN = re.compile(r"\*|^@[^@]+\.[a-z]+$")
_QUOTED = re.compile(r"""(["']).*\1|\[.*\]""")

_USE_ATTRIBUTE = "Have programs pass an attribute such as {example}, or write a rule in flagd's format"
COMPARISON = f"an audience cannot compare or negate. {_USE_ATTRIBUTE.format(example='adult=true')}"


def near_misses(item: Value, path: Path) -> list[str]:
    """Return what looks wrong with the key at a path, each with the right form. Empty for most keys."""
    if not isinstance(item, dict) or path in {(), ("flags",)}:
        return []
    if ENABLED_FOR in item:
        return list(_of_flag(item))
    if is_almost_flag(item):
        return [not_a_flag(item)]
    return []


def is_almost_flag(group: Mapping[str, Value]) -> bool:
    """Return whether a group was probably meant as a flag. `{"enabled": true, "host": "db1"}` was not."""
    names = {_folded(name) for name in group}
    if not names.isdisjoint(_FIELDS):
        return True
    if "enabled" not in names or len(names) == 1:
        return False
    describes_audience = not names.isdisjoint(_ENTRIES) and not names.isdisjoint(_LABELS)
    return describes_audience or has_only_flag_fields(group)


def has_only_flag_fields(group: Mapping[str, Value]) -> bool:
    return bool(group) and {_folded(name) for name in group} <= {"enabled", *_FIELDS, *_ENTRIES, *_LABELS}


def not_a_flag(group: Mapping[str, Value]) -> str:
    """Say that a group is not a flag, and how to make it one."""
    problem = f"without {ENABLED_FOR} it is a group of keys, so programs use their default"
    entries: dict[str, Value] = {}
    for name, given in group.items():
        if _FIELDS.get(_folded(name)) == ENABLED_FOR:
            return f"{problem}. Rename {shown(name)} to {ENABLED_FOR}"
        if _folded(name) in _ENTRIES:
            entries[_ENTRIES[_folded(name)]] = given
    if entries:
        return f'{problem}. Write "{ENABLED_FOR}": {shown(entries)}'
    return f'{problem}. For everyone, add "{ENABLED_FOR}": {{"percent": {PERCENT}}} beside "enabled"'


def _of_flag(flag: Mapping[str, Value]) -> Iterator[str]:
    for name in flag:
        folded = _folded(name)
        if folded in _ENTRIES:
            yield f"{shown(name)} has no effect beside {ENABLED_FOR}. Move it to {ENABLED_FOR}.{_ENTRIES[folded]}"
        elif folded in _EXCLUSIONS:
            yield f'{shown(name)} has no effect. To keep a user out, write "{DISABLED_FOR}": {{"users": ["acme"]}}'
        elif _FIELDS.get(folded, name) != name:
            yield f"{shown(name)} has no effect. Write {_FIELDS[folded]}"
    for field in (ENABLED_FOR, DISABLED_FOR):
        yield from (f"in {field}, {mistake}" for mistake in of_audience(flag.get(field)))
    yield from _ineffective_exclusions(flag[ENABLED_FOR])


def of_audience(entries: Value) -> Iterator[str]:
    """Yield what looks wrong in `enabled_for`, `disabled_for` or a segment."""
    if not isinstance(entries, dict):
        return
    for key, given in entries.items():
        if key == "percent":
            continue
        if mistake := _of_key(key):
            yield mistake
        elif given is None:
            yield f"{shown(key)} is empty. Indent its names, or write []"
        elif isinstance(given, str) and "," in given:
            names = canonical([name.strip() for name in given.split(",")[:2]]).decode()
            yield f"{shown(key)} has the single name {shown(given)}. For several, write a list such as {shown(names)}"
        else:
            mistakes = (entry_mistake(key, name) for name in sorted(names_of(key, given).listed))
            if mistake := next(filter(None, mistakes), ""):
                yield mistake


def _of_key(key: str) -> str:
    folded = _folded(key)
    is_attribute = f"{shown(key)} is read as an attribute of the context"
    if _ENTRIES.get(folded, key) != key:
        return f"{is_attribute}. You probably mean {_ENTRIES[folded]}"
    if folded in _EVERYONE:
        return f'{is_attribute}. For everyone, write "percent": {PERCENT}'
    if folded in _EXCLUSIONS or _FIELDS.get(folded) == DISABLED_FOR:
        return f"{is_attribute}. To keep users out, write {DISABLED_FOR} beside {ENABLED_FOR}"
    if folded in {"enabled", "description"}:
        return f"{is_attribute}. It belongs beside {ENABLED_FOR}"
    return ""


def entry_mistake(key: str, name: str) -> str:
    """Return why an entry such as `email=*@example.com` will not match whom it seems to, or ""."""
    written = shown(f"{key}={name}")
    if key.endswith("!"):
        return f"{written} is taken literally. To keep users out, exclude {shown(f'{key[:-1].strip()}={name}')}"
    if name.startswith("="):
        return f"{written} would match the value {shown(name)}. Write {shown(key + '=' + name.lstrip('= '))}"
    if key.endswith(("<", ">", "~")):
        return f"{written} is taken literally: {COMPARISON}"
    if name.startswith(("<", ">", "!=")):
        return f"{shown(name)} is taken literally: {COMPARISON}"
    return _spelling_mistake(key, name)


def _spelling_mistake(key: str, name: str) -> str:
    if key.lower() in BUILT_IN_LISTS and key not in BUILT_IN_LISTS:
        return _of_key(key)
    if _QUOTED.fullmatch(name):
        return f"{shown(name)} would include its quotes or brackets. Write each name without them"
    if _PATTERN.search(name):
        advice = _USE_ATTRIBUTE.format(example="domain=example.com")
        return f"{shown(name)} is taken literally: an audience has no patterns. {advice}"
    return ""


def _ineffective_exclusions(entries: Value) -> Iterator[str]:
    """Report `users: {acme: false}` where a percentage may still select acme."""
    if not isinstance(entries, dict) or not percent_of(entries.get("percent")):
        return
    for key, given in entries.items():
        if isinstance(given, dict):
            for name in (name for name, is_listed in given.items() if is_listed is False):
                right = f'"{DISABLED_FOR}": {shown({key: [name]})}'
                yield f"{shown(key)}.{shown(name)} is false, which keeps nobody out of the percentage. Write {right}"


def _folded(name: str) -> str:
    return _SEPARATORS.sub("", name).lower()
