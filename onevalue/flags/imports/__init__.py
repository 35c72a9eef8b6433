"""Convert the flags of another service, for `onevalue import`. Start with services.py.

Each service's package translates its format into conditions (conditions.py), and rule_builder.py turns those into our
rules. Where no rule is exact, the result is narrower than its source and gets a note. It is never wider, for attributes
of the types that the source's rules name.

flag_files.py reads a file of our own flags without a cluster, and unconverted.py keeps the services' files out.
"""
