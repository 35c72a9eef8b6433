"""Serve flags to OpenFeature's providers, and evaluate them for the `flag` command. `onevalue.flags` defines the flags.

Start with feature.py. With ofrep/, the node evaluates each flag. With flagd_sync/, the node sends the definitions, and
the provider evaluates them.
"""
