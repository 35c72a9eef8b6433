"""Serf on top of SWIM, without I/O: tags, join and leave intents, user events, queries and graceful leaves."""
