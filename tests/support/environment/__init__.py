"""Control what a test sees of the machine."""
