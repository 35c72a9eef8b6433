"""Check that a kill switch arrives after each fault, or that the operator learns that it does not.

`table.py` has the faults and their outcomes. Each fault gets a deployment of its own, with all readers at once.
"""
