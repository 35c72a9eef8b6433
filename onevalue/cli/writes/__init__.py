"""What all commands that write share: the request, its warnings, and the report."""
