"""The checks that a client's write must pass.

Start with `Validator.validate` in validator.py, which runs them in order.
"""
