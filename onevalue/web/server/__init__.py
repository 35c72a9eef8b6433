"""The HTTP server under Klein: connection and request limits, and the response cache."""
