"""Drive the web page in Chromium."""
