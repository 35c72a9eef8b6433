"""All that a node without voters knows of them: how many there may be, and what it tells whoever needs them."""

VOTERS_MAX = 9
"""Voters of a cluster. Each write waits for more than half of them."""

TASK_KEEP_MAX_S = 3650 * 86400
"""Longest retention of `onevalue once --keep`."""

NO_WRITES = "voters decide the writes of this cluster: start this node with the same --voters as the others"
NO_CALLS = "this node was started without --voters"
NO_CONSISTENT_READS = "this cluster is open: only with --voters there is a consistent=yes"
