"""In a clone, `python -m onevalue.simulation` is an alias for `python -m tests.simulation`."""

import sys

if __name__ == "__main__":
    from tests.simulation.__main__ import main

    sys.exit(main())
