"""The soak drill: a large cluster of real nodes under steady writes and repeated faults (docs/internals/testing.md).

`run` drives the `cluster`, its `programs`, the `teams`, the `releases` and the `faults`, which record `evidence`.
The `checker` and the `report` read only that evidence.
"""
