"""Anti-entropy: how members are contacted, which are picked, and how often."""

from collections import Counter
from dataclasses import replace
from itertools import pairwise

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.membership.members import CALLS_TAG, Member, Status
from onevalue.replication.peers import contact_of, http_url
from onevalue.replication.settings import ReplicationSettings
from onevalue.store.store import Source
from tests.support.replication.node import Node, member, members, state

SETTINGS = ReplicationSettings()


def settled(*names_and_tags: tuple[str, str | None]) -> Node:
    node = Node()
    node.set_peers(*[member(name, tag) for name, tag in names_and_tags])
    for name in list(node.under_way):
        node.respond(name, state(0, 42))
    node.asked.clear()
    return node


def newer(old: Member) -> Member:
    return replace(old, tags={**old.tags, CALLS_TAG: "gossip"})


class ContactTests(SynchronousTestCase):
    def test_the_tag_is_scheme_and_port(self) -> None:
        for tag, address, url in (
            ("http:8080", "10.0.0.1", "http://10.0.0.1:8080"),
            ("https:443", "10.0.0.1", "https://10.0.0.1:443"),
            ("http:1", "::1", "http://[::1]:1"),
            ("http:65535", "fe80::1", "http://[fe80::1]:65535"),
        ):
            contact = contact_of(member("b", tag, address=address))
            assert contact is not None
            assert (contact.url, contact.original) == (url, False)

    def test_without_a_tag_it_may_be_an_original(self) -> None:
        """Use the port of the original program."""
        contact = contact_of(member("b", None))
        assert contact is not None
        assert (contact.url, contact.original) == ("http://10.0.0.1:8080", True)

    def test_only_a_tag_gives_the_http_address(self) -> None:
        urls = [http_url(member("b", tag)) for tag in ("https:443", None, "-", "nonsense")]
        assert urls == ["https://10.0.0.1:443", None, None, None]

    def test_a_member_can_be_called_on_its_gossip_port(self) -> None:
        for tag, url in (("http:8080", "http://10.0.0.1:8080"), ("-", None)):
            its = newer(member("b", tag))
            contact = contact_of(its)
            assert contact is not None
            assert (contact.url, contact.sealed, http_url(its)) == ("http://10.0.0.1:7946", True, url)

    def test_https_is_never_downgraded_to_plaintext(self) -> None:
        its = newer(member("b", "https:8443"))
        urls = [contact.url for encrypted in (False, True) if (contact := contact_of(its, encrypted=encrypted))]
        assert urls == ["https://10.0.0.1:8443", "http://10.0.0.1:7946"]

    def test_a_malformed_tag_gives_no_contact(self) -> None:
        for tag in (
            *("-", "", ":", "http", "http:", ":8080", "http:0", "http:65536", "http:-1", "http:+80", "http: 80"),
            *("http:80 ", "http:8o", "http:8080:1", "ftp:21", "HTTP:80", "http:\u0661\u0662", "http:" + "9" * 5000),
        ):
            assert contact_of(member("b", tag)) is None, tag[:20]
            node = settled(("b", tag))
            for _ in range(40):
                node.round()
                node.run(2.0)
            assert node.asked == [], tag[:20]


class PickTests(SynchronousTestCase):
    def test_a_round_contacts_random_members(self) -> None:
        node = Node()
        node.set_peers(*members(10))
        node.respond("m00000", state(0, 42))
        often: Counter[str] = Counter()
        for _ in range(500):
            asked = node.round()
            assert len(asked) == len(dict.fromkeys(asked)) == SETTINGS.members_to_notify
            often.update(asked)
            for name in asked:
                node.respond(name, state(0, 42))
        assert len(often) == 10
        assert 60 < min(often.values()) <= max(often.values()) < 140

    def test_at_most_one_exchange_runs_per_member(self) -> None:
        node = settled(("b", "http:1"), ("c", "http:1"))
        assert sorted(node.round()) == ["b", "c"]
        for _ in range(5):
            assert node.round() == []
            node.replicator.receive_original(state(2**50), node.now)
            node.run(2.0)
        node.respond("b", state(0, 42))
        assert node.round() == ["b"]
        node.fail("c")
        assert node.round() == ["c"]

    def test_a_round_skips_busy_members(self) -> None:
        node = settled(*[(name, "http:1") for name in "bcdef"])
        asked = [*node.round(), *node.round()]
        assert len(asked) == len(dict.fromkeys(asked)) == 2 * SETTINGS.members_to_notify

    def test_an_exchange_outlives_its_member(self) -> None:
        node = settled(("b", "http:1"))
        assert node.round() == ["b"]
        node.set_peers()
        node.set_peers(member("b", "http:2"))
        assert node.round() == []
        node.fail("b")
        assert node.round() == ["b"]

    def test_the_response_is_merged(self) -> None:
        node = settled(("b", "http:1"))
        node.round()
        node.respond("b", state(2**40, 5))
        node.round()
        node.respond("b", state(1, 1))
        assert (node.store.current, node.sources) == (state(2**40, 5), [Source.ANTI_ENTROPY])

    def test_departed_members_and_self_are_skipped(self) -> None:
        node = Node()
        statuses = {"f": Status.FAILED, "g": Status.LEFT, "h": Status.LEAVING, "i": Status.ALIVE}
        node.set_peers(*[member(name, status=status) for name, status in statuses.items()])
        for name in list(node.under_way):
            node.fail(name)
        asked: list[str] = []
        for _ in range(20):
            names = node.round()
            asked += names
            for name in names:
                node.fail(name)
        assert sorted(dict.fromkeys(asked)) == ["h", "i"]

    def test_a_fan_out_of_zero_is_allowed(self) -> None:
        assert settled().round() == []
        node = Node(settings=ReplicationSettings(members_to_notify=0))
        node.set_peers(member("b"))
        node.fail("b")
        assert node.round() == []


class FirstContactTests(SynchronousTestCase):
    def test_a_previously_isolated_node_syncs_immediately(self) -> None:
        node = Node()
        node.start(has_peers=False)
        node.set_peers(member("b"), member("c"))
        assert [name for _, name in node.asked] == ["b"]
        node.respond("b", state(3, 3))
        assert (node.store.current, node.sources) == (state(3, 3), [Source.JOIN])
        node.set_peers(member("b"), member("c"), member("d"))
        assert len(node.asked) == 1
        node.set_peers(member("b", status=Status.FAILED), member("c", status=Status.FAILED))
        node.set_peers(member("b", status=Status.FAILED), member("c"))
        assert [name for _, name in node.asked] == ["b", "c"]

    def test_plain_members_do_not_count_as_peers(self) -> None:
        node = Node()
        node.set_peers(member("a", None))
        assert node.asked == []
        node.set_peers(member("a", None), member("b"))
        assert [name for _, name in node.asked] == ["b"]


class PlainTests(SynchronousTestCase):
    def test_a_plain_member_is_tried_once_a_minute(self) -> None:
        node = settled(("plain", None))
        for _ in range(150):
            for name in node.round():
                node.fail(name)
            node.run(2.0)
        times = [at for at, _ in node.asked]
        assert len(times) == 5
        assert all(later - at >= SETTINGS.plain_member_retry_s for at, later in pairwise(times))

    def test_a_round_tries_one_beside_its_picks(self) -> None:
        node = settled(("b", "http:1"), ("c", "http:1"), *[(f"plain{number}", None) for number in range(50)])
        asked = node.round()
        assert sorted(asked[:2]) == ["b", "c"]
        assert len(asked) == 3

    def test_a_confirmed_original_counts_as_a_member(self) -> None:
        node = settled(("old", None))
        assert node.round() == ["old"]
        node.respond("old", None)
        for _ in range(5):
            assert node.round() == ["old"]
            node.respond("old", None)
            node.run(2.0)
        assert node.round() == ["old"]
        node.fail("old")
        assert node.round() == []
        node.run(SETTINGS.plain_member_retry_s)
        assert node.round() == ["old"]

    def test_no_trials_in_an_encrypted_cluster(self) -> None:
        node = Node(settings=ReplicationSettings(encrypted=True))
        node.set_peers(member("b"), *[member(f"agent{number}", None) for number in range(20)])
        node.respond("b", state(0, 42))
        for _ in range(100):
            assert node.round() == ["b"]
            node.respond("b", state(0, 42))
            node.run(2.0)
        node.replicator.receive_original(state(2**50), node.now)
        node.run(2.0)
        assert {name for _, name in node.asked} == {"b"}

    def test_an_original_at_a_new_address_is_tried_again(self) -> None:
        node = settled(("old", None))
        node.round()
        node.respond("old", None)
        node.set_peers(member("old", None, address="10.0.0.2"))
        assert node.round() == []

    def test_a_response_from_the_old_address_confirms_nothing(self) -> None:
        for members_now in ([member("old", None, address="10.0.0.2")], []):
            node = settled(("old", None))
            assert node.round() == ["old"]
            node.set_peers(*members_now)
            node.respond("old", None)
            assert node.round() == []
            assert node.replicator._contacts.originals == 0

    def test_no_trial_is_used_while_the_value_is_not_an_integer(self) -> None:
        node = settled(("old", None))
        node.write("v1")
        assert node.round() == []
        node.write(7)
        assert node.round() == ["old"]

    def test_an_original_style_push_does_not_advance_a_trial(self) -> None:
        """Ignore it, because anybody can send one."""
        node = settled(("old", None))
        node.round()
        node.fail("old")
        node.replicator.receive_original(state(0, 42), node.now)
        assert node.round() == []

    def test_departed_members_are_forgotten(self) -> None:
        node = settled(*[(f"plain{number}", None) for number in range(20)])
        for _ in range(20):
            for name in node.round():
                node.respond(name, None)
        node.set_peers()
        contacts = node.replicator._contacts
        assert (contacts._confirmed, contacts._next_attempt, contacts._in_flight) == ({}, {}, {})


class OriginalTests(SynchronousTestCase):
    def test_originals_are_skipped_for_a_non_integer_value(self) -> None:
        node = settled(("old", None))
        assert node.round() == ["old"]
        node.respond("old", None)
        node.write("v1")
        assert node.round() == []
        assert node.replicator.counters["originals_skipped"] == 1
        node.write(7)
        assert node.round() == ["old"]

    def test_a_picked_original_is_dropped_if_the_value_stops_being_an_integer(self) -> None:
        node = settled(("b", "http:1"), ("old", None))
        node.round()
        node.respond("old", None)
        node.respond("b", state(0, 42))
        node.asked.clear()
        node.replicator.round(node.now)
        node.write("v1")
        node.turn()
        assert [name for _, name in node.asked] == ["b"]
        node.respond("b", node.store.current)
        node.write(7)
        assert sorted(node.round()) == ["b", "old"]

    def test_a_tie_with_a_string_is_left_alone(self) -> None:
        node = Node(initial=state(3, "v1"))
        node.set_peers(member("old", None))
        node.replicator.receive_original(state(3, 5), node.now)
        node.run(60.0)
        assert node.raised == []
