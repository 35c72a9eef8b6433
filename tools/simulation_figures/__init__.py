"""Make the figures of docs/simulation.md: `make figures`, or `python -m tools.simulation_figures`.

Each section is a file with its grid of points, its plans, tables and picture. `runs` runs the points and keeps the
results; `showing` makes tables and curves.
"""
