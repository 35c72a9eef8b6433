"""Back up a cluster to one file, and restore it (docs/operations/backup.md)."""
