"""Read what the user gives a command: values, assignments, files and confirmations."""
