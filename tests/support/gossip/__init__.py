"""SWIM and Serf in memory."""
