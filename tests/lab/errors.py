"""The failures of real processes. Tests report them like any assertion, and drills as a fault."""


class LabError(AssertionError):
    """A command failed or a condition timed out, so the run cannot continue."""


class HopelessError(LabError):
    """The awaited condition can no longer become true."""
