"""Releases up to 0.15 let an override remove a flag or change its format. A data directory may still have one."""

from unittest.mock import patch

from onevalue.writing.validation import validator


def as_in_0_15():
    """Return a context in which nodes accept such an override."""
    return patch.object(validator, "check_temporary_formats", lambda *_: None)
