"""Break ties with nodes of the original Go program, which OneValue replaces and can run alongside.

The original Go program compares only generations, so it never adopts our value while it has a different value at the
same generation. If the Go program pushes such a value, and our value stays current for `tie_patience_s`, this node
rewrites its value at the next generation. Nodes that do so concurrently produce the same state.
"""

from onevalue.store.state import State


class TieWatch:
    """Tracks a tie: the original Go program has a different value at the same generation as this node."""

    def __init__(self, timeout_s: float) -> None:
        self._timeout_s = timeout_s
        self._tag: str | None = None
        self._until = 0.0

    @property
    def deadline(self) -> float | None:
        """When to break the tie by rewriting the value at the next generation; None if there is no tie."""
        return self._until if self._tag is not None else None

    def original_pushed(self, state: State, current: State, now: float) -> None:
        """Record a state pushed by the original Go program.

        A tie exists if our state beats it at the same generation.
        """
        if state.generation == current.generation and state < current and self._tag != current.tag:
            self._tag = current.tag
            self._until = now + self._timeout_s

    def take_due(self, current: State, now: float) -> list[State]:
        """Return the state to rewrite if the tie is due to be broken, and forget the tie."""
        is_tied = self._tag == current.tag
        if is_tied and now < self._until:
            return []
        self._tag = None
        return [current] if is_tied else []
