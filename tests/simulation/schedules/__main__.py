"""`python -m tests.simulation.schedules`: scheduled steps under partitions, crashes, wrong clocks and restores."""

import sys

from tests.simulation.schedules.run import simulate
from tests.simulation.seeds import parser_for, run_seeds

if __name__ == "__main__":
    options = parser_for("schedules", __doc__, 100).parse_args()
    sys.exit(run_seeds(options, simulate, "{} steps carried out, {} raises dropped"))
