"""Keep the table of streams when its member fails: send it to the other members, and save it to disk."""
