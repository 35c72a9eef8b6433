"""Turn what a user does in the web UI into merge patches. Nothing here writes: the browser sends the patch itself.

Start with `Plan` in plans.py, and then read key_edits.py for the simplest edits.
"""
