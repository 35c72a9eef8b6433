"""How programs recognize a node that serves a file (`onevalue run --from`)."""

FILE_CLUSTER = "local/file"
"""That node's cluster name, which `--cluster-name` refuses because of the slash.

Such a node has no history that it could lack. So a program takes its flags whole, and never saves them in a cache.
"""
