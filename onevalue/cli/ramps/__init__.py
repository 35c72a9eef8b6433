"""Run a ramp for `onevalue flag`. The node's part is in features/ramps/."""
