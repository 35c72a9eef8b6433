"""The JSON representations that several routes and streams share."""
