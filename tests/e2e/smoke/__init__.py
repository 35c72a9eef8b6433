"""The main job of OneValue, with real processes. `make test` runs these tests.

They must pass without root, with 127.0.0.1 as the only address, and with only the tools of the extra `test-quick`.
"""
