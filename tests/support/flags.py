"""Flags as OFREP prepares them, without a node."""

from onevalue.document.flag_export import export
from onevalue.features.flags.evaluation import Flag


def flags_of(value):
    exported = export(value)
    return {name: Flag(each, exported.metadata) for name, each in exported.public.items()}
