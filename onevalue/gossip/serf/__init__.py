"""Serf on top of SWIM: tags, intents ordered by Lamport time, user events, queries and graceful leaves. Pure."""
