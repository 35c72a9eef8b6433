"""Say what a change of a flag's `split` does to its users. effects.py adds the changes of its pins."""

from collections.abc import Iterator

from onevalue.common.text.wording import abridged
from onevalue.document.values import is_same
from onevalue.flags.audiences.buckets import USER
from onevalue.flags.audiences.splits import Split
from onevalue.flags.flagd.rules import shown

VALUES_SHOWN_MAX = 5


def split_clauses(old: Split | None, new: Split | None) -> Iterator[str]:
    if new is None:
        if old is not None:
            yield "loses its variants, so programs that ask for one use the default in their code"
    elif old is None:
        yield f"gets the variants {new.describe()}"
    else:
        yield from _of_shares(old, new)
        yield from abridged([*_of_values(old, new)], VALUES_SHOWN_MAX, "{} more values change")


def _of_shares(old: Split, new: Split) -> Iterator[str]:
    if old.attribute != new.attribute:
        yield f"chooses variants by {_subject(new)} instead of by {_subject(old)}"
    if moved_percent := new.moved_percent(old):
        yield f"moves {moved_percent:.3g}% of its users to another variant, for {new.describe_shares()}"
    elif new.anonymous_variant != old.anonymous_variant:
        without = "a user" if new.by is None else new.by.subject
        yield f"gives checks without {without} the variant {new.anonymous_variant}"


def _subject(split: Split) -> str:
    return "user" if split.attribute == USER else shown(split.attribute)


def _of_values(old: Split, new: Split) -> Iterator[str]:
    for name, value in new.values.items():
        if name not in old.values:
            if new.has_values:
                yield f"has the value {shown(value)} for {name}"
        elif not is_same(old.values[name], value):
            yield f"has the value {shown(value)} for {name}, instead of {shown(old.values[name])}"


def loses_variants(old: Split | None, new: Split | None) -> bool:
    """Return whether the hash no longer gives some users the variant that they had."""
    if old is None:
        return False
    return new is None or new.moved_percent(old) > 0
