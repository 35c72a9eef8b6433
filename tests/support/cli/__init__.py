"""Run the command in the test's process."""
