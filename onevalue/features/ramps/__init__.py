"""Ramps: raise the percentage of a flag step by step, and roll it back if a step fails."""
