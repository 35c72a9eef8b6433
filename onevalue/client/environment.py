"""What the Python clients take from their process: its variables, and the name of the program."""

import os
from functools import cache

from onevalue.common.text.option_values import bare


def program_name() -> str:
    """Return ONEVALUE_PROGRAM, or else OTEL_SERVICE_NAME, or else a name for the running application."""
    return _configured_name() or _application_name()


def _configured_name() -> str | None:
    return variable("ONEVALUE_PROGRAM") or variable("OTEL_SERVICE_NAME")


def _application_name() -> str:
    from onevalue.client.default_name import default_name, this_launch  # noqa: PLC0415  # the CLI does not need it

    return default_name(this_launch())


_cached_application_name = cache(_application_name)  # it may read files, which would slow each write


def program_author(author: str | None, watch_name: str | None = None) -> str:
    """Return the author of a program's write. By default, that is the program's name in `onevalue status`."""
    if author is not None:
        return author
    return watch_name or _configured_name() or _cached_application_name()


def program_selector(select: str | None) -> str | None:
    return variable("ONEVALUE_SELECT") if select is None else select


def is_reporting() -> bool:
    """Return whether ONEVALUE_USAGE allows reports. A misspelt "no" must not send them."""
    return (variable("ONEVALUE_USAGE") or "yes").lower() in {"yes", "true", "on", "1"}


def variable(name: str) -> str | None:
    """Return an environment variable without surrounding quotes and line breaks, or None if it is unset."""
    return bare(os.environ.get(name, "")) or None
