"""`--forget-voters`: make a strict cluster open again, from what one node knows (docs/strict.md)."""

import socket
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from onevalue.common.addresses import split_host_port
from onevalue.common.errors import ConfigError, JournalError
from onevalue.common.types import GOSSIP_PORT_DEFAULT
from onevalue.features.consensus.messages import vote_in, vote_text
from onevalue.features.consensus.register import Epoch, Vote
from onevalue.store.journal.journal import Journal
from onevalue.store.journal.records import state_at_start
from onevalue.store.store import Source

CONNECT_TIME_MAX_S = 1.0
"""Seconds in which a member answers if it runs, before a node with --forget-voters starts."""


def forget_voters(journal: Journal, members: Sequence[str] = ()) -> None:
    """Make the cluster open again, with the newest state that this node knows. In an open cluster do nothing.

    Call this before the node starts.

    Raises:
        ConfigError: a node runs at one of the addresses in `members`. Nothing was changed.
    """
    contents = journal.contents
    disk, vote = vote_in(contents.vote) if contents.vote else ("", Vote())
    accepted = None if vote.proposal is None else vote.proposal.state
    known = [state for state in (state_at_start(contents), accepted) if state is not None]
    # Of two writes with one generation the first is in the store, so it was chosen. The other one never was.
    newest = max(known, key=lambda state: state.generation, default=None)
    if newest is None or not newest.is_strict:
        return
    _check_alone(members)
    state, text = newest.in_next_open_era(), contents.vote
    if contents.vote:  # goes to the disk first, and has the state
        text = vote_text(disk, Vote(Epoch(base=state)))
        journal.save_vote(text).addErrback(lambda failure: failure.trap(JournalError) and None)
    # No home: the folder counts, also if it was rescued from another machine.
    journal.contents = replace(contents, state=state, vote=text, home="")
    journal.learn(state, Source.JOIN)


def _check_alone(members: Sequence[str]) -> None:
    """Raise ConfigError if one of these members runs: it would get an open state while it still asks the voters."""
    for member in members:
        with suppress(OSError):
            socket.create_connection(split_host_port(member, GOSSIP_PORT_DEFAULT), CONNECT_TIME_MAX_S).close()
            raise ConfigError(f"--forget-voters: {member} still runs. Stop all other nodes first")
