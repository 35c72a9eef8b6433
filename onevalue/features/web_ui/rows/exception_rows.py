"""Show a group's table of exceptions in the rows of its settings and flags, instead of in rows of its own."""

from collections.abc import Iterable, Iterator
from typing import Any

from onevalue.common.text.escaping import ellipsized
from onevalue.document.paths import Path, find, path_of, path_text
from onevalue.document.values import Value, canonical
from onevalue.features.web_ui.rows.flag_rows import Row, context_fields
from onevalue.flags.export.exported_document import Export
from onevalue.flags.export.exported_flag import ExportedFlag
from onevalue.flags.flagd.rules import shown
from onevalue.flags.generated_names import is_exception_name
from onevalue.flags.listing import summary_of
from onevalue.flags.setting_exceptions import ExceptionEntry, can_have_exceptions, has_expired, table_of
from onevalue.flags.shapes import EXCEPTIONS
from onevalue.web.key_facts.key_facts import has_exceptions

TITLE_PART_LENGTH_MAX = 60  # of the value, and of the users


class ExceptionTables:
    """The exceptions of one document that count. Those that do not keep their rows, so that people can correct them.

    Attributes:
        entries: by their own path.
        settings_by_flag: the path of each setting that a flag changes, and the JSON of its value.
    """

    def __init__(self, document: Value, flags: Export) -> None:
        self._document = document
        self._flags = flags
        self.entries: dict[Path, ExceptionEntry] = {}
        self.settings_by_flag: dict[Path, list[tuple[str, str]]] = {}
        for _, setting in flags.having(has_exceptions):
            for flag, value in setting.exceptions:
                entry = ExceptionEntry(setting.path[:-1], setting.path[-1], flag.path[-1], value)
                self.entries[entry.path] = entry
                settings = self.settings_by_flag.setdefault(flag.path, [])
                settings.append((path_text(setting.path), canonical(value).decode()))

    def hides(self, path: Path, value: Any) -> bool:
        """Return whether a key is an exception, the flag of an expired one, or what the last one has left."""
        if value == {} and path[-1] == EXCEPTIONS:
            return True
        if value == {} and path[-2:-1] == (EXCEPTIONS,):
            return can_have_exceptions(find(self._document, (*path[:-2], path[-1])))
        return path in self.entries or (path in self.settings_by_flag and has_expired(self._document, path))

    def empty_tables_of(self, keys: Iterable[Path]) -> Iterator[Path]:
        """Yield the empty objects that are hidden as long as these keys are settings."""
        for key in filter(None, keys):
            table = table_of(key)
            if find(self._document, table) == {}:
                yield table

    def fields(self, path: Path) -> Row:
        """Return what the row of a setting or a flag says about exceptions."""
        if path in self.settings_by_flag:
            return self._flag_fields(path)
        setting = self._flags.at(path)
        if setting is None or not (current := current_exceptions(self._flags, setting)):
            return {}
        exceptions = [self._serialize(flag, value) for flag, value in current]
        return {"exceptions": exceptions, **context_fields(setting)}

    def _flag_fields(self, path: Path) -> Row:
        """A `title` replaces a generated name, unless the flag has come to serve several settings."""
        settings = self.settings_by_flag[path]
        fields: Row = {"settings": settings}
        setting, text = settings[0]
        if len(settings) == 1 and is_exception_name(path[-1], path_of(setting)[-1]):
            value = ellipsized(text, TITLE_PART_LENGTH_MAX)
            fields["title"] = f"{setting[1:]} = {value} for {brief_users(self._flags, path)}"
        return fields

    def _serialize(self, flag: ExportedFlag, value: Value) -> Row:
        return {
            "flag": path_text(flag.path),
            "name": flag.path[-1],
            "text": canonical(value).decode(),
            "who": _users_of(self._flags, flag),
        }


def settings_of(keys: Iterable[Path]) -> Iterator[Path]:
    """Yield the setting of each key that may be a table, or in one."""
    for key in keys:
        for index, name in enumerate(key[:-1]):
            if name == EXCEPTIONS:
                yield (*key[:index], key[index + 1])


def current_exceptions(flags: Export, setting: ExportedFlag) -> list[tuple[ExportedFlag, Value]]:
    """Return the flag and the value of each exception that has not expired."""
    return [(flag, value) for flag, value in setting.exceptions if not has_expired(flags.document, flag.path)]


def describe_setting(flags: Export, setting: ExportedFlag) -> str:
    """Return a phrase such as "25, but 500 for the user acme"."""
    exceptions = current_exceptions(flags, setting)
    if not exceptions:
        return f"{canonical(setting.value).decode()} for everyone"
    phrases = [f"{canonical(value).decode()} for {_users_of(flags, flag)}" for flag, value in exceptions]
    return f"{canonical(setting.value).decode()}, but {'; otherwise '.join(phrases)}"


def exception_subject(flags: Export, entry: Path) -> str:
    """Name the exception at `entry`, which may be gone, by its flag or else by its present users."""
    *group, _, setting, flag = entry
    if not is_exception_name(flag, setting):
        return f"the exception for {shown(flag)}"
    if flags.at((*group, flag)) is None:  # it was removed with the exception
        return "an exception"
    return f"the exception (now for {brief_users(flags, (*group, flag))})"


def brief_users(flags: Export, path: Path) -> str:
    flag = flags.at(path)
    if flag is None or flag.audience is None:
        return "nobody"
    return ellipsized(flag.audience.describe(), TITLE_PART_LENGTH_MAX)


def _users_of(flags: Export, flag: ExportedFlag) -> str:
    if not flag.enabled:
        return "nobody, because its flag is off"
    summary = summary_of(flags, flag)
    return summary.audience + summary.requirement
