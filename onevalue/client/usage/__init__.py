"""Record which flags a program checks, and report that to a node (docs/reference/flags.md).

A client reports within 5 s of using a new name, type, default or attribute, every 5 minutes, and when it exits. Each
report covers the whole life of the process, so a setting that is read only at startup still counts as used.
"""
