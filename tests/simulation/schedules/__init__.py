"""Schedules and overrides under partitions, crashes, wrong clocks and restores.

stories.py says what people do to each flag, and run.py simulates that on whole nodes. model.py has the rules for one
flag, and checker.py judges the nodes by them.
"""
