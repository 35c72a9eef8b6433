"""The health of this node and of the fleet. `checks.py` evaluates it; status, metrics and the page only render it."""
