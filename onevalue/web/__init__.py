"""The node's HTTP API. api.py lists the routes, and security.py has the checks that run before them."""
