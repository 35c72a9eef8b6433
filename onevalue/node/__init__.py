"""A node's options, assembly, ordered startup and shutdown, and systemd integration."""

from onevalue.common.installation import check_installation

check_installation()  # before an import can fail on a module of another version
