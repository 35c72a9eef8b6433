"""Evaluate flags for clients of OFREP, OpenFeature's HTTP protocol.

Start with routes.py for `--ofrep`, or with public_port.py for `--ofrep-public`, which serves browsers without a token.
"""
