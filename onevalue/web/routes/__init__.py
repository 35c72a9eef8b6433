"""The Klein routes, one module per group. `web/service.py` registers them."""
