"""The JSON document: parsing, paths, diffs and schemas. No I/O; used by both nodes and clients."""
