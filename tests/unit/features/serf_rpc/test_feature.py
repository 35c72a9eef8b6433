"""The exposure warnings of Serf's RPC."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.features.serf_rpc.feature import exposure


class ExposureTests(SynchronousTestCase):
    def test_a_non_loopback_listener_is_reported_as_exposed(self) -> None:
        for host in ("127.0.0.1", "127.1.2.3", "::1", "localhost"):
            assert exposure((host, 1), has_key=False) == []
        for host in ("10.0.0.1", "0.0.0.0", "::", "host.example"):
            [sentence] = exposure((host, 7373), has_key=False)
            assert "--rpc-auth-file" in sentence
            [sentence] = exposure((host, 7373), has_key=True)
            assert "is not encrypted" in sentence
