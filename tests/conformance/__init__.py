"""The conformance suite: the same scenarios for our clients and for flagd's unmodified providers.

`scenarios.py` has the scenarios as data, and `steps.py` their vocabulary. Each runs in a `World` of its own: three real
members behind one address, and one program per client, in network namespaces. It needs root.

    make conformance                                  # everything, and a table of the results
    make conformance ARGS="power --programs go,java"  # the scenarios with this word in their name
"""
