"""The document as a state-based CRDT, without I/O. Read the modules in this order:

1. registers.py: the document is a map of registers, one for each key.
2. stamps.py and causal.py: a stamp identifies the last write of a register. A state's causal context holds the stamps,
   and a version vector that tells which writes the state has seen.
3. local_writes.py: how a write changes the context.
4. merging.py: how two states merge. Start at `merge`.
5. conflicts.py: how a merge reports the writes that lost.
6. overrides.py and rebasing.py: how writes with a TTL, and rollouts, take part in both.

In the examples, A and B are nodes, and `.x` is a key. A merge calls its two states `small` and `big`, by their sort
order. A rule that applies in both directions calls them `side` and `rest`.
"""
