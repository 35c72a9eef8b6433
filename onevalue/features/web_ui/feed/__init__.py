"""The /v1/live stream, which keeps the web UI up to date. Start with stream.py; topics.py defines the events."""
