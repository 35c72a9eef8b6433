"""Coverage-guided fuzzing of network input: `make search`, or `python -m tests.fuzz`.

A target is a function that takes bytes and raises if an invariant is violated. `targets` lists them, `seeds` builds the
seed corpus, `child` runs one under atheris, and `__main__` runs them all. Targets do not depend on atheris, so the unit
tests can exercise them without it.
"""
