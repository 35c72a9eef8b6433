"""Refuse a write that nodes of the previous release would evaluate differently, until the last one is upgraded."""

from collections.abc import Callable, Iterable

from onevalue.common.membership.members import Member, Status, is_at_least, reported_version
from onevalue.common.text.wording import first_few
from onevalue.document.paths import path_text
from onevalue.flags.flagd.rules import shown_name
from onevalue.flags.new_spellings import FIRST_RELEASE, introduced_spellings, spelling_in_words
from onevalue.store.state import State
from onevalue.writing.validation.flag_guards import present_and_later_values

NAMES_SHOWN_MAX = 3


def unknown_to_older_nodes(members: Callable[[], Iterable[Member]], base: State, state: State) -> str | None:
    """Return a refusal if a write introduces a spelling that a member does not know. A failed member may return."""
    for old, new in present_and_later_values(base, state):
        for path, spelling in introduced_spellings(old, new):
            older = sorted(member.name for member in members() if _is_older(member))
            if not older:
                return None
            major, minor = FIRST_RELEASE
            return (
                f"{spelling_in_words(spelling)} in {shown_name(path_text(path))} needs release {major}.{minor} on every"
                " node, or their programs would disagree."
                f" First upgrade or remove {first_few(older, NAMES_SHOWN_MAX)}"
            )
    return None


def _is_older(member: Member) -> bool:
    version = reported_version(member.tags)
    return member.status is not Status.LEFT and version is not None and not is_at_least(version, FIRST_RELEASE)
