"""The guard of the unit tests, and the reservation of addresses."""

import socket
import subprocess
import sys
import time
from pathlib import Path

import pytest
from twisted.internet import reactor
from twisted.trial.unittest import SynchronousTestCase

from tests.support.environment.isolation import START_S, isolated
from tools.loopback import has_many_addresses, refusing_port, reserve_address, reserve_port


class IsolationTests(SynchronousTestCase):
    def test_a_socket_and_a_real_timer_are_violations(self) -> None:
        with isolated() as violations, socket.socket() as server:
            server.bind(("127.0.0.1", 0))
            reactor.callLater(1, int).cancel()
        assert violations == ["calls socket.bind", "sets a timer on the real reactor"]

    def test_time_is_virtual(self) -> None:
        with isolated() as violations:
            time.sleep(3600)
            assert (time.time(), time.monotonic(), violations) == (START_S + 3600, 3600, [])

    def test_waiting_for_a_child_in_virtual_time_is_a_violation(self) -> None:
        with isolated() as violations:
            subprocess.run(["true"], check=True)
            assert violations == []
            time.sleep(1)
        assert len(violations) == 1


class ReservationTests(SynchronousTestCase):
    def test_processes_that_start_at_the_same_block_get_different_addresses(self) -> None:
        if not has_many_addresses():
            self.skipTest("loopback has only 127.0.0.1")
        ours = {reserve_address() for _ in range(300)}
        code = "import os, sys; os.getpid = os.getppid; from tools.loopback import *; print(reserve_address())"
        theirs = subprocess.check_output([sys.executable, "-c", code], cwd=Path(__file__).parents[2], text=True)
        assert len(ours) == 300
        assert theirs.rpartition(".")[0] not in {each.rpartition(".")[0] for each in ours}

    def test_ports_are_below_the_ephemeral_range(self) -> None:
        assert reserve_port() != reserve_port() < 32768

    def test_a_refusing_port_cannot_be_taken(self) -> None:
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(("127.0.0.1", refusing_port()))
        with pytest.raises(OSError, match="in use"):
            socket.create_server(("127.0.0.1", refusing_port()))
