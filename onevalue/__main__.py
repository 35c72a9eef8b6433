"""`python -m onevalue` is the command `onevalue`."""

import sys

from onevalue.cli.main import main

if __name__ == "__main__":
    sys.exit(main())
