"""A node's part in staged rollouts: the routes, and automatic rollback (docs/guides/rollouts.md).

Only `State.stage` in `store/state.py` is part of the core, because every node must understand it.
"""
