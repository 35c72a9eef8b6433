"""Feature flags for OpenFeature clients (`--ofrep`)."""
