"""The features of a node, one directory each. The core loads them by name, without import statements."""
