"""How long `/v1/watch?files=true` may be later than other streams."""

NOTIFY_DELAY_MAX_S = 0.5
"""The longest that a node holds a change back while it writes its files."""
