"""A company's busy day: how long a kill switch takes while other things happen, and what those things cost.

Three encrypted nodes hold 5,000 flags of twenty teams. Each switch is timed from its request at the first node until a
Python program at the second has evaluated it. A stall is the CPU time of the longest reactor turn of any node.
Commands, workers and observers run at the lowest priority, because they would have machines of their own. Tabs,
providers and the web UI are scripts that make the requests of the real ones.
"""
