"""The live page at `/`: its files, and the stream /v1/live with what they show."""
