"""The live web page at `/`: its static files, and the /v1/live stream that feeds it."""
