"""What the agent RPC leaves open to other hosts."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.features.serf_rpc.feature import exposure


class ExposureTests(SynchronousTestCase):
    """The sentences of the log and of /v1/status."""

    def test_it_is_open_off_loopback(self) -> None:
        """Warn that anybody can use an RPC without a key, and that others can read one with a key."""
        for host in ("127.0.0.1", "127.1.2.3", "::1", "localhost"):
            assert exposure((host, 1), has_key=False) == []
        for host in ("10.0.0.1", "0.0.0.0", "::", "host.example"):
            [sentence] = exposure((host, 7373), has_key=False)
            assert "--rpc-auth-file" in sentence
            [sentence] = exposure((host, 7373), has_key=True)
            assert "is not encrypted" in sentence
