"""`python tools/figures.py` is the former name of `python -m tools.simulation_figures`."""

import sys
from pathlib import Path

if __name__ == "__main__":
    sys.path.insert(0, str(Path(__file__).parents[1]))
    from tools.simulation_figures.__main__ import main

    main()
