"""Run experiments in the simulator: `make figures`, or `python -m tools.simulation_figures`.

Each section is a module with its parameter grid, plans, tables and plot. `runs` simulates the points and stores the
results; `rendering` has helpers for tables and plots.
"""
