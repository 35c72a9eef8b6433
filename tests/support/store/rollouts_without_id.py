"""Write a stage of a rollout without an id, as a node of 0.13 does."""

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from onevalue.common.types import Generation
from onevalue.store.crdt.local_writes import SETS_STAGE
from onevalue.store.rollout_stage import staged
from onevalue.store.state import State
from onevalue.store.writing.options import DEFAULTS, WriteOptions


async def write_stage_without_id(writer, stage, options=DEFAULTS):
    return await writer.derive(lambda base: State(Generation(0), staged(base.value, stage)), options, SETS_STAGE)


def receive_stage_without_id(node, stage, author=""):
    """Give a `WebNode` such a stage, or raise its writer's refusal."""
    results = []
    write = write_stage_without_id(node.context.writer, stage, WriteOptions(author=author))
    Deferred.fromCoroutine(write).addBoth(results.append)
    node.clock.advance(0)
    [result] = results
    if isinstance(result, Failure):
        result.raiseException()
