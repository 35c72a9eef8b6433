"""Which addresses of a join name mean a cluster of one itself. This asks the host for its addresses."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.node.cluster.join_targets import is_single_node_at
from tests.support.node.setup import parse

ON_THIS_HOST = ("127.0.0.1", 7946)


def single_node(bind):
    return parse("--cluster-size=1", "--advertise=192.0.2.1", f"--bind={bind}")


class SingleNodeTests(SynchronousTestCase):
    def test_another_address_of_its_host_is_its_own(self):
        assert is_single_node_at(single_node("0.0.0.0:7946"), ON_THIS_HOST)

    def test_another_port_or_host_is_not(self):
        assert not is_single_node_at(single_node("0.0.0.0:7947"), ON_THIS_HOST)
        assert not is_single_node_at(single_node("0.0.0.0:7946"), ("203.0.113.7", 7946))

    def test_a_node_with_an_address_of_its_own_may_share_the_host(self):
        assert not is_single_node_at(single_node("127.0.0.2:7946"), ON_THIS_HOST)
