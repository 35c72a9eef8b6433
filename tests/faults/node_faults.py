"""The rows in which nodes fail, and one ordinary command must still reach every program."""

from dataclasses import replace
from itertools import product

from tests.conformance.world import MEMBERS
from tests.faults import commands
from tests.faults import injections as do
from tests.faults.outcomes import Arrives
from tests.faults.table import ARRIVES, Fault

# Each condition of a node has its injection, and the disk that the node needs for that.
CONDITIONS = {
    "is dead": (do.power_off_node, None),
    "is frozen": (do.freeze_node, None),
    "is partitioned": (do.partition_node, None),
    "has a full disk": (do.fill_disk, do.mount_small_disk),
    "has a read-only disk": (do.fail_disk, do.mount_failing_disk),
    "has a hanging disk": (do.hang_disk, do.mount_failing_disk),
    "has lost its data directory": (do.remove_data_directory, None),
}

_ROW = Fault("", ARRIVES, ARRIVES, may_fail_check=True, switch=commands.turn_off)


def _with_three_urls(name, **fields):
    return replace(_ROW, name=f"{name}, with three URLs", has_proxy=False, has_all_urls=True, **fields)


def _behind_haproxy(name, **fields):
    return replace(_ROW, name=f"{name}, behind HAProxy", **fields)


def _each_node_in_turn():
    for condition, node, layout in product(CONDITIONS, MEMBERS, (_with_three_urls, _behind_haproxy)):
        inject, mount = CONDITIONS[condition]
        yield layout(f"{node} {condition}", first_node=node, inject=inject, mount=mount)


_UNSEEN = Arrives(may_be_named=True)  # the operator's node cannot see the programs of the others

NODE_FAULTS = (
    *_each_node_in_turn(),
    _with_three_urls("two nodes are dead", inject=do.power_off_two_nodes),
    _behind_haproxy("two nodes are dead", inject=do.power_off_two_nodes),
    _with_three_urls("no node has a majority", inject=do.partition_all_nodes, programs=_UNSEEN),
    _behind_haproxy(
        "no node has a majority", inject=do.partition_all_nodes, programs=_UNSEEN, switch=commands.turn_off_at_each_node
    ),
    _with_three_urls(
        "apply, a rollout and a ramp avoid a partition",
        inject=do.partition_node,
        afterwards=commands.apply_roll_out_and_ramp,
        is_sampled=True,
    ),
)
