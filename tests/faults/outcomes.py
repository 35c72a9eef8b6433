"""The four outcomes of a fault for a reader. `mismatch` returns how an observation differs, or None."""

from dataclasses import dataclass

from tests.faults.deployment import Status


@dataclass(frozen=True, slots=True)
class Observation:
    """One reader's state, and what the operator sees at that time."""

    program: str
    has_switch: bool
    status: Status

    def is_named_in(self, lines):
        return any(self.program in line for line in lines)


@dataclass(frozen=True, slots=True)
class Arrives:
    """The reader gets the switch. `status` does not name it, unless something else is wrong with it."""

    may_be_named: bool = False
    word = "arrives"

    def mismatch(self, seen):
        if not seen.has_switch:
            return "it lacks the switch"
        if not self.may_be_named and seen.is_named_in(seen.status.problems + seen.status.warnings):
            return "it has the switch, but `status` names it"
        return None


@dataclass(frozen=True, slots=True)
class Alarm:
    """`status --check` fails with a problem that has these words, and this alert fires."""

    cause: str
    remedy: str
    alert: str
    names_program: bool = True
    word = "alarm"

    def mismatch(self, seen):
        status = seen.status
        if seen.has_switch:
            return "it has the switch"
        if status.passes:
            return "it lacks the switch, but the check passes"
        if not any(self.cause in problem and self.remedy in problem for problem in status.problems):
            return f"no problem has {self.cause!r} and {self.remedy!r}"
        if self.names_program and not seen.is_named_in(status.problems + status.warnings):
            return "`status` does not name it"
        return None


@dataclass(frozen=True, slots=True)
class Warns:
    """A node can only guess, so `status --all` prints these words, and the reader does not fail the check."""

    words: str
    names_program: bool = True
    word = "warning"

    def mismatch(self, seen):
        warnings = [warning for warning in seen.status.warnings if self.words in warning]
        if seen.has_switch:
            return "it has the switch"
        if seen.is_named_in(seen.status.problems):
            return "it fails the check"
        if not warnings:
            return f"no warning has {self.words!r}"
        if self.names_program and not seen.is_named_in(warnings):
            return "the warning does not name it"
        return None


@dataclass(frozen=True, slots=True)
class Blind:
    """No node can know."""

    case: str
    word = "blind"

    def mismatch(self, seen):
        if seen.has_switch:
            return "it has the switch"
        if seen.is_named_in(seen.status.problems + seen.status.warnings):
            return "`status` names it, so this is not a blind spot"
        return None
