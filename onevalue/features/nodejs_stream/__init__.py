"""`POST /v1/flags`: the stream of flags that our provider for Node.js follows (client/node)."""
