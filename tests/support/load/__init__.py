"""Overload a real node, and measure how it responds."""
