"""`onevalue diff` and `onevalue apply`: keep settings in a file.

Start with plan.py, which compares the file with the cluster. planner.py adds what the cluster's past says, command.py
carries the plan out, and diff.py only shows a comparison.
"""
