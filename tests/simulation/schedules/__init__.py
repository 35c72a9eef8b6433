"""Scheduled steps under partitions, crashes, wrong clocks and restores: no timer overrules a person's kill.

stories.py says what people do to each flag, run.py simulates that on whole nodes, and checker.py judges the result.
"""
