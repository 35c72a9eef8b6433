"""The URLs by which the web UI links to other nodes."""

from dataclasses import replace

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.membership.members import HTTP_TAG, UNREACHABLE, Member, Status
from onevalue.features.web_ui.feed.node_links import NodeLinks


def member(name, address, http="https:8080"):
    return Member(name, address, 7946, Status.ALIVE, suspect=False, tags={HTTP_TAG: http})


OWN = member("n1", "10.0.0.1")
OTHER = member("n2", "10.0.0.2")
JOINED = {"a.flags.example": [OWN.gossip_address], "B.flags.example.": [OTHER.gossip_address]}
SHARED_NAMES = ["ui.flags.example", "a.flags.example", "b.flags.example"]


def wildcard(host):
    return host.endswith(".flags.example")


def urls(host_names, is_certified, join_names=JOINED, other=OTHER):
    return NodeLinks(OWN.name, host_names, is_certified).urls([OWN, other], join_names)


class NodeLinksTests(SynchronousTestCase):
    def test_a_node_is_linked_by_the_name_at_which_it_was_joined(self):
        assert urls(SHARED_NAMES, wildcard) == {"n2": "https://b.flags.example:8080"}

    def test_a_failed_node_is_linked_because_it_may_be_in_the_majority(self):
        failed = replace(OTHER, status=Status.FAILED)
        assert urls(SHARED_NAMES, wildcard, other=failed) == {"n2": "https://b.flags.example:8080"}

    def test_nodes_with_their_own_certificates_are_taken_to_be_alike(self):
        assert urls(["a.flags.example"], "a.flags.example".__eq__) == {"n2": "https://b.flags.example:8080"}

    def test_a_name_that_the_certificate_does_not_cover_is_not_linked(self):
        assert urls([*SHARED_NAMES, "n2.other.example"], "ui.flags.example".__eq__) == {}

    def test_a_name_that_nodes_would_refuse_is_not_linked(self):
        assert urls(["ui.flags.example"], wildcard) == {}

    def test_a_name_of_several_nodes_is_not_linked(self):
        assert urls(SHARED_NAMES, wildcard, {"ui.flags.example": [OWN.gossip_address, OTHER.gossip_address]}) == {}

    def test_without_names_in_join_a_host_name_that_begins_with_the_nodes_name_is_linked(self):
        names = ["n20.flags.example", "n2.flags.example"]
        assert urls(names, wildcard, {}) == {"n2": "https://n2.flags.example:8080"}

    def test_an_address_is_linked_if_the_certificate_covers_it(self):
        assert urls([], "fd00::2".__eq__, {}, member("n2", "fd00::2")) == {"n2": "https://[fd00::2]:8080"}

    def test_without_tls_nothing_shows_that_an_address_can_be_reached(self):
        assert urls([], lambda _: True, {}, member("n2", "10.0.0.2", "http:8080")) == {}

    def test_a_node_that_serves_only_its_own_host_is_not_linked(self):
        assert urls(SHARED_NAMES, wildcard, other=member("n2", "10.0.0.2", UNREACHABLE)) == {}
