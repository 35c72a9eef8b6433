"""`onevalue audit`: list the changes of each key."""
