"""A kill switch stays off, whatever else people, pipelines and programs write.

checker.py states the rule and its exceptions, writers.py has each way to write, careless.py has writes that must
be refused, and run.py combines them by a seed.
"""
