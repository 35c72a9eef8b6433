"""`python -m tests.simulation.kills`: no writer turns a killed flag on by accident."""

import sys

from tests.simulation.kills.run import simulate
from tests.simulation.seeds import parser_for, run_seeds

if __name__ == "__main__":
    sys.exit(run_seeds(parser_for("kills", __doc__, 100).parse_args(), simulate, "{} writes, {} kills"))
