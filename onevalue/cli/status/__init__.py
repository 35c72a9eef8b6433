"""`onevalue status` and `onevalue dismiss`."""
