"""The OpenAPI description of the HTTP API, served at /v1/openapi.json."""
