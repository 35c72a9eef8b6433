"""`python tools/figures.py` is `python -m tools.simulation_figures`, which had this name before."""

import sys
from pathlib import Path

if __name__ == "__main__":
    sys.path.insert(0, str(Path(__file__).parents[1]))
    from tools.simulation_figures.__main__ import main

    main()
