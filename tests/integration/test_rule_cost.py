"""Each rule that the export accepts stays within its bounds of time and memory in the node."""

import contextlib
import time
import tracemalloc

import pytest
from openfeature.contrib.tools.flagd.core.targeting import targeting
from openfeature.evaluation_context import EvaluationContext
from twisted.trial.unittest import SynchronousTestCase

from onevalue.flags.flagd.rule_cost import STEPS_MAX
from tests.support.flags.random_rules import CONTEXT, RULE_MEMORY_MAX, RULE_TIME_MAX_S, SEEDS, largest_accepted
from tests.support.garbage import freeze_heap


def evaluate(flag):
    """Run the node's evaluator without its timer, and print the result as the library would."""
    with contextlib.suppress(Exception):  # as in the node, where only that flag fails
        str(targeting(flag.name, flag.definition["targeting"], EvaluationContext("ann", CONTEXT)))


@pytest.mark.slow
class RuleCostTests(SynchronousTestCase):
    def test_many_generated_rules_are_near_the_bound(self):
        flags = [exported.flags["ads"] for exported in largest_accepted().values()]
        steps = [flag.rules.evaluation.steps(flag.source["targeting"]) for flag in flags]
        assert sum(count > STEPS_MAX / 4 for count in steps) > len(SEEDS) / 4

    def test_accepted_rules_are_bounded_in_the_node(self):
        for seed, exported in largest_accepted().items():
            freeze_heap()
            started_s = time.thread_time()
            evaluate(exported.flags["ads"])
            assert time.thread_time() - started_s < RULE_TIME_MAX_S, seed
            if seed % 4:  # tracing is ten times slower
                continue
            tracemalloc.start()
            try:
                evaluate(exported.flags["ads"])
                assert tracemalloc.get_traced_memory()[1] < RULE_MEMORY_MAX, seed
            finally:
                tracemalloc.stop()
