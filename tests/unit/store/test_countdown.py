"""Test that a TTL is counted down on the monotonic clock, across restarts and hosts."""

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import RemoteProtocolError
from onevalue.common.types import Generation
from onevalue.replication.sync_messages import SyncMessage, decode_sync_message, encode_sync_message
from onevalue.store.countdown import Countdown
from onevalue.store.crdt.local_writes import Intent, apply_write
from onevalue.store.state import State, context_of
from onevalue.store.store import Source, Store

WRITTEN_AT = 1e6
BASE = State(Generation(0), {"debug": False})
STATE = apply_write(BASE, State(Generation(1), {"debug": True}, "w", WRITTEN_AT), "w~1", Intent(for_s=600.0))
(TIMER,) = context_of(STATE).timers


class Host:
    def __init__(self, state=STATE, saved="{}", wall=WRITTEN_AT):
        self.now, self.wall, self.store = 50.0, wall, Store(state, "h")
        self.countdown = Countdown(self.store, lambda: self.now, lambda: self.wall, saved)

    @property
    def remaining_s(self):
        return self.countdown.remaining_s(TIMER)


class CountdownTests(SynchronousTestCase):
    """A TTL of ten minutes."""

    def test_the_wall_clock_only_labels_the_deadline(self):
        """A new host with a fast clock counts the full length."""
        host = Host(BASE, saved="", wall=9e9)
        host.store.merge(STATE, Source.EVENT)
        host.now, host.wall = host.now + 100, 7.0
        assert (host.remaining_s, host.countdown.until(TIMER)) == (500, 507)

    def test_a_restart_resumes_from_the_saved_remainder(self):
        """Without one, or with a damaged one, the count starts again."""
        host = Host()
        host.now += 100
        assert Host(saved=host.countdown.encoded(), wall=9e9).remaining_s == 500
        assert [Host(saved=saved, wall=9e9).remaining_s for saved in ("{}", "[", '{"a": -1}')] == [600] * 3

    def test_an_upgrade_resumes_by_the_wall_clock(self):
        """It never adds time."""
        walls = (WRITTEN_AT + 100, 0.0, 9e9)
        assert [Host(saved="", wall=wall).remaining_s for wall in walls] == [500, 600, 0]

    def test_the_smallest_remainder_wins(self):
        """A host that was down adopts it, and prolongs nothing."""
        up, back = Host(), Host()
        up.now += 100
        for sender, receiver in ((back, up), (up, back)):
            sent = SyncMessage("h", learning=False, state=STATE, remainders=sender.countdown.remainders())
            receiver.countdown.shorten(decode_sync_message(encode_sync_message(sent)).remainders)
        assert (up.remaining_s, back.remaining_s) == (500, 500)

    def test_an_ended_timer_is_still_counted(self):
        """An undo recreates it with that remainder, also after a restart."""
        host = Host()
        host.now += 100
        ended = apply_write(STATE, State(Generation(2), {"debug": 1}, "w", WRITTEN_AT + 1), "w~1")
        host.store.merge(ended, Source.EVENT)
        host.now += 100
        assert (host.countdown.due, host.remaining_s) == ({}, 400)
        assert Host(ended, saved=host.countdown.encoded()).remaining_s == 400

    def test_a_timer_that_arrives_without_a_new_state_is_counted(self):
        """The value came first, and its context later."""
        host = Host(STATE.changed(context=context_of(BASE)))
        host.store.merge(STATE, Source.ANTI_ENTROPY)
        assert host.countdown.due == {TIMER: 650}

    def test_malformed_fields_are_refused(self):
        start = b'{"name": "h", "learning": false, "tag": "1-0123456789abcdef", '
        for field in (b'"remainders": []', b'"remainders": {"a": -1}', b'"remainders": {"a": "1"}', b'"clock": null'):
            with pytest.raises(RemoteProtocolError):
                decode_sync_message(start + field + b"}")
