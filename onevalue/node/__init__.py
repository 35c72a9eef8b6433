"""A node's options, assembly, ordered startup and shutdown, and systemd integration."""
