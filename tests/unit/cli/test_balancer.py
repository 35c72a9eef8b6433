"""What a command reports when a load balancer sends its write to one node, and its later requests to another."""

from tests.support.cli.ramp_cluster import RampTestCase

SWITCH = ("set", ".shop.checkout=false")


class BalancerTests(RampTestCase):
    """The first node takes the write, and the second responds afterwards. Another team writes at the second."""

    def setUp(self):
        super().setUp()
        self.cluster.write(0, {"shop": {"checkout": True}, "ads": 0})
        self.cluster.connect(1)
        self.other_writes = [{"ads": 1}, {"ads": 2}]
        self.before_request = self.move_to_second_node

    def move_to_second_node(self, request):
        if self.member == 0 and request.path.startswith("/v1/fleet"):
            self.member = 1
            for patch in self.other_writes:
                self.send_json(1, "PATCH", "/v1/value?author=bob", patch)
                self.cluster.run_for(0.5)

    def test_nodes_and_programs_that_have_the_write_are_counted(self):
        _, out, err = self.at_terminal(*SWITCH)
        assert out.startswith("written, on 3 of 3 nodes\n")
        assert "1 of 1 have the value" in out
        assert err == ""

    def test_nodes_and_programs_beyond_a_partition_are_not_counted(self):
        self.partition()
        _, out, _ = self.at_terminal(*SWITCH)
        assert out.startswith("written, on at least 1 of 3 nodes\n")
        assert "have the value" not in out

    def test_a_write_that_has_not_arrived_is_reported_as_that_and_not_as_changed_again(self):
        self.partition()
        status, _, err = self.at_terminal(*SWITCH)
        assert status == 0
        assert err == "onevalue: written, but the next node that responded may lack this write. Use --ack\n"

    def test_an_unrelated_write_of_the_same_generation_is_no_conflict(self):
        self.partition()
        for number in range(1, 9):  # their tags sort before and after that of the switch
            self.member = 0
            self.other_writes = [{"ads": number}]
            assert self.at_terminal("set", f".shop.rps={number}")[0] == 0

    def test_a_later_change_of_the_key_is_reported(self):
        self.other_writes = [{"shop": {"checkout": True}}]
        assert ".shop.checkout has changed again since" in self.at_terminal(*SWITCH)[2]
