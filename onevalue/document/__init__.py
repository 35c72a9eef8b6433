"""The JSON document: parsing, paths, diffs, schemas and feature flags. No I/O; used by both nodes and clients."""
