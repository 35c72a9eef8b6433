"""The Klein routes, one module per group. `web/api.py` registers them."""
