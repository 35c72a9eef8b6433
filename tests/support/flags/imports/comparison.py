"""Compare imported flags with their source, although the two hashes differ.

A sweep of buckets replaces both hashes, so each check has an exact share of each value.
"""

import json
from collections import Counter
from fractions import Fraction

from onevalue.document.formats.conversion import json_of
from onevalue.flags.audiences import conditions, splits
from onevalue.flags.audiences.buckets import BUCKETS
from onevalue.flags.export.exported_document import export
from onevalue.flags.imports.notes import Kind
from onevalue.flags.imports.yaml_file import yaml_of

BUCKET_COUNT = 4  # so every percentage must be a multiple of 25


class _UndecidedError(Exception):
    pass


class Sweep:
    """Evaluates once for each combination of buckets. Different inputs of a hash are independent."""

    def __init__(self):
        self._buckets = {}

    def position(self, *hashed):
        """Return the middle of the input's bucket, between 0 and 1."""
        if hashed not in self._buckets:
            raise _UndecidedError(hashed)
        return (self._buckets[hashed] + 0.5) / BUCKET_COUNT

    def shares(self, evaluate, *arguments):
        shares = Counter()
        pending = [{}]
        while pending:
            self._buckets = pending.pop()
            try:
                shares[as_text(evaluate(*arguments))] += Fraction(1, BUCKET_COUNT ** len(self._buckets))
            except _UndecidedError as error:
                pending += [self._buckets | {error.args[0]: bucket} for bucket in range(BUCKET_COUNT)]
        return shares

    def replace_our_hash(self, monkeypatch):
        for module in (conditions, splits):
            monkeypatch.setattr(module, "bucket_of", lambda *hashed: int(self.position(*hashed) * BUCKETS))


def as_text(value):
    is_number = type(value) in {int, float}
    return json.dumps(float(value) if is_number else value, sort_keys=True)


def value_in_yaml(text):
    """Read a file as `onevalue apply` does."""
    return json.loads(json_of(text.encode(), "flags.yaml"))


def document_in_yaml(imported):
    return value_in_yaml(yaml_of(imported))


def exported_flags(imported):
    flags = export(document_in_yaml(imported))
    assert flags.invalid == {}
    assert {name: flag.problems for name, flag in flags.flags.items() if flag.problems} == {}
    return flags.flags


def our_value(flag, user, attributes):
    return flag.definition["variants"][flag.variant_of(user, attributes)]


def gained_values(theirs, ours, off_value):
    """Return the values that more users get here than in the source, apart from the off value."""
    return (ours - theirs).keys() - {as_text(off_value)}


def is_announced(notes, user, attributes):
    """Return whether a flag's notes say that this check may lose it."""
    for note in notes:
        if note.missing_attribute:
            if _lacks(note.missing_attribute, user, attributes):
                return True
        elif note.is_inexact or (note.kind is Kind.PARTIAL and not user):
            return True
    return False


def _lacks(attribute, user, attributes):
    found = attributes | {"users": user}
    for step in attribute.split("."):
        found = (found or {}).get(step)
    return found is None
