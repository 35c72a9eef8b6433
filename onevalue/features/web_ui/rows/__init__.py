"""Turn the document into the web UI's rows, one for each key. Start with key_rows.py."""
