"""The node's HTTP API. Start with `service`, which lists all routes and the checks that run before them."""
