"""Development tools for OneValue."""
