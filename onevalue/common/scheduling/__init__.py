"""Decide when work runs.

scheduler.py splits long work across reactor turns, repeating_service.py repeats it, and work_budget.py stops it.
"""
