"""Real processes for tests and tools: nodes, the networks between them, and the programs that read from them."""
