"""Feature flags for the clients of OpenFeature (`--ofrep`)."""
