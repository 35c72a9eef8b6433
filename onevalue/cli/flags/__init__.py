"""`onevalue flag`: list, evaluate and change feature flags."""
