"""Staged rollouts: `onevalue rollout`, its routes, and the way back (docs/rollouts.md).

`State.stage` in `store/state.py` is the part that all nodes need to know.
"""
