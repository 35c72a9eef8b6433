"""The JSON document: parsing, paths, diffs, schemas and feature flag definitions. Pure, and shared with the clients."""
