"""Record the receipts of programs, share the table of streams with the other members, and save it to disk."""
