"""`python -m tests.drills`: failure drills for operators (docs/internals/testing.md)."""

import sys

from tests.drills.program import main

if __name__ == "__main__":
    sys.exit(main())
