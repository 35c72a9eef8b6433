"""Recognize another service's file, and refuse it wherever a file of our flags is expected.

A node would accept it, with fields such as `deleted` as switches. This module is part of the client, so it must not
import the converters.
"""

from contextlib import suppress
from shlex import quote

from onevalue.common.errors import InputError, RemoteProtocolError
from onevalue.document.values import Value, parse_json

FILE_SIZE_MAX = 256 * 1024 * 1024  # The services' files are many times as large as the flags in them.


def is_launchdarkly(data: Value) -> bool:
    flags = data.get("flags") if isinstance(data, dict) else None
    if not isinstance(flags, dict):
        return False
    return any(isinstance(flag, dict) and flag.keys() >= {"variations", "fallthrough"} for flag in flags.values())


def is_unleash(data: Value) -> bool:
    features = data.get("features") if isinstance(data, dict) else None
    if not isinstance(data, dict) or not isinstance(features, list):
        return False
    if "featureStrategies" in data:
        return True
    return any(isinstance(feature, dict) and feature.keys() >= {"name", "strategies"} for feature in features)


def service_of(data: Value) -> str | None:
    """Return the title of the service whose unconverted file this is."""
    if is_launchdarkly(data):
        return "LaunchDarkly"
    return "Unleash" if is_unleash(data) else None


def refuse_unconverted(value: Value, file: str) -> None:
    """Raise InputError for another service's flags."""
    if title := service_of(value):
        command = f"onevalue import {title.lower()} {quote(file)} > converted.yaml"
        raise InputError(f"the flags are in {title}'s format. Convert them first: {command}")


def refuse_large_unconverted(content: bytes, file: str) -> None:
    """Do the same for a file that is too large to be a document, as the services' files often are."""
    with suppress(RemoteProtocolError):
        refuse_unconverted(parse_json(content), file)
