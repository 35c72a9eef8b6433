"""`onevalue token`: create, list and revoke scoped tokens."""
