"""The services whose flags can be imported."""

from collections.abc import Callable
from dataclasses import dataclass

from onevalue.document.paths import Path
from onevalue.document.values import Value
from onevalue.flags.imports.fields import FormatError, Record
from onevalue.flags.imports.imported_flags import ImportedFlag, ImportedFlags, leave_out_namesakes
from onevalue.flags.imports.launchdarkly.converter import convert_launchdarkly
from onevalue.flags.imports.unleash.converter import convert_unleash


@dataclass(frozen=True, slots=True)
class Service:
    """`route` is where the service offers the file."""

    title: str
    route: str
    convert: Callable[[Record, Path | None], list[ImportedFlag]]

    @property
    def name(self) -> str:
        """As on the command line."""
        return self.title.lower()


LAUNCHDARKLY = Service("LaunchDarkly", "/sdk/latest-all", convert_launchdarkly)
UNLEASH = Service("Unleash", "/api/client/features", convert_unleash)
SERVICES = {service.name: service for service in (LAUNCHDARKLY, UNLEASH)}


def import_flags(service: Service, data: Value, group: Path | None = None) -> ImportedFlags:
    """Convert a file's flags, and put them into a group.

    Raises:
        FormatError: the file is not in the service's format, or has no flags.
    """
    if not isinstance(data, dict):
        raise FormatError("it is not an object")
    flags = service.convert(data, group)
    if not flags:  # `apply --prune` would remove all that were imported earlier
        raise FormatError("it has no flags")
    leave_out_namesakes(flags)
    for flag in flags:
        flag.notes = list(dict.fromkeys(flag.notes))
    return ImportedFlags(flags, group or ())
