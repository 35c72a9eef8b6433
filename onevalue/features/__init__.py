"""Optional parts of a node, one directory each. The core loads them by name and never imports them."""
