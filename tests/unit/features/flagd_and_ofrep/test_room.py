"""Writes must fit flagd's document, for each selector that some program uses."""

import io
import json
from dataclasses import replace
from functools import partial

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from onevalue.cli.writes.reviews import node_findings, print_findings
from onevalue.features.flagd_and_ofrep.feature import RECORD_INTERVAL_S, UseRecorder
from onevalue.flags.export import flagd_document
from onevalue.flags.export.exported_document import export
from onevalue.flags.export.size_growth import growth_size
from onevalue.node.cluster.flagd_selectors import REMEMBERED_HOURS, SELECTORS_MAX
from onevalue.replication.sync_messages import SELECTORS_SIZE_MAX, decode_sync_message, encode_sync_message
from onevalue.store.journal.sqlite.tables import read_contents
from onevalue.writing.validation import flagd_size_guard
from tests.support.cli.prompts import PromptTestCase
from tests.support.costs import work
from tests.support.flags.flagd_node import Client, SyncTestCase, message, state
from tests.support.flags.prepared import segment_users
from tests.support.golden import check_wording
from tests.support.web.node import WebNode
from tests.support.web.secured_node import ADMIN, SecuredNode

TEAM = segment_users(50, 40_000)  # two thirds of the room
LONG_AFTER_S = (REMEMBERED_HOURS + 1) * 3600


def patch(node, scope, fields):
    token = node.create(f"token{len(node.registry.grants)}", write=[scope])
    return node.call(token, "PATCH /v1/value", fields).status


def start_recorder(node):
    for feature in node.features:
        for gate in feature.copies:
            gate.getServiceNamed(UseRecorder.name).startService()


def is_guarded(node):
    return "" in node.context.flagd_selectors.recent()


def serving(value, *selectors):
    node = SecuredNode(state=state(1, value))
    for selector in selectors:
        node.context.flagd_selectors.record(selector)
    return node


def as_administrator(node, fields, query=""):
    return node.call(ADMIN, f"PATCH /v1/value{query}", fields)


def synchronize(sender, receiver):
    body = encode_sync_message(sender.replicator.sync_message())
    receiver.replicator.sync_messages.send(decode_sync_message(body))


class GuardTests(SynchronousTestCase):
    def test_without_any_of_flagds_readers_there_is_no_limit(self):
        assert patch(serving({}), ".ads", {"ads": segment_users(100, 40_000)}) == 200

    def test_an_administrator_is_refused_too_unless_they_force_the_write(self):
        node = serving({"shop": TEAM}, "shop")
        response = as_administrator(node, {"shop": segment_users(100, 40_000)})
        assert response.status == 422
        check_wording(response.json["detail"])
        assert node.store.current.value == {"shop": TEAM}
        assert as_administrator(node, {"shop": segment_users(100, 40_000)}, "?force=true").status == 200

    def test_shrinking_the_flags_of_another_selector_makes_no_room(self):
        node = serving({"shop": TEAM, "ads": TEAM}, "shop")
        assert as_administrator(node, {"shop": segment_users(90, 40_000), "ads": None}).status == 422

    def test_a_flag_that_fits_only_because_others_are_off_is_protected(self):
        team = {**TEAM, "beta": {**on_for(users=["x" * 20_000]), "enabled": False}}
        larger = {"segments": {"s": {"users": {"bob": True}}}}
        self.patch(flagd_document, "EXPORT_SIZE_MAX", growth_size(export({}), export({"shop": team})))
        assert as_administrator(serving({"shop": team}, "shop"), {"shop": larger}).status == 422

    def test_each_team_has_the_room_of_its_own_selector(self):
        node = serving({"shop": TEAM}, "shop", "ads")
        assert patch(node, ".ads", {"ads": TEAM}) == 200
        assert patch(node, ".pay", {"pay": {"kill": True}}) == 200
        assert patch(node, ".ads", {"ads": segment_users(100, 40_000)}) == 422

    def test_teams_may_be_in_one_group(self):
        node = serving({"teams": {"shop": TEAM}}, "teams.shop", "teams.ads")
        assert patch(node, ".teams.ads", {"teams": {"ads": TEAM}}) == 200

    def test_a_shared_segment_cannot_overfill_the_document_of_a_team_that_uses_it(self):
        shop = segment_users(100, 1)
        node = serving({"segments": shop.pop("segments"), "shop": shop}, "shop")
        assert patch(node, ".segments", {"segments": TEAM["segments"]}) == 422

    def test_many_wide_selectors_add_little_work_and_do_not_hide_a_narrow_one(self):
        self.patch(flagd_size_guard, "FLAGS_CHECKED_MAX", 500)
        value = {"shop": TEAM, "ads": TEAM}
        one_more_user = {"shop": {"segments": {"s": {"users": {"bob": True}}}}}

        def node_with(count):
            return serving(value, "shop", *(f"shop,ads,team{number}" for number in range(count)))

        few, many = (work(partial(as_administrator, node_with(count), one_more_user)) for count in (10, 200))
        assert many < 3 * few
        refusal = as_administrator(node_with(200), {"shop": segment_users(100, 40_000)})
        assert "with the selector shop, which" in refusal.json["detail"]

    def test_the_whole_document_is_guarded_for_a_day_after_its_use(self):
        node = SecuredNode(state=state(1, {"shop": TEAM}))
        node.context.flagd_selectors.record("")
        assert patch(node, ".ads", {"ads": TEAM}) == 422
        node.clock.advance(LONG_AFTER_S)
        assert patch(node, ".ads", {"ads": TEAM}) == 200


class FullDocumentTests(SynchronousTestCase):
    """The writes that pass although the document has not one byte to spare."""

    def full_node(self, **keys):
        value = {"shop": {"sale": True, "nav": on_for(users=["ann"]), **keys}}
        self.patch(flagd_document, "EXPORT_SIZE_MAX", growth_size(export({}), export(value)) + len("false") * 2)
        return serving(value, "shop")

    def test_a_new_flag_is_refused(self):
        assert as_administrator(self.full_node(), {"shop": {"new": True}}).status == 422

    def test_a_kill_passes_in_each_spelling(self):
        for kill in ({"sale": False}, {"nav": {"enabled": False}}, {"missing": False}):
            for query in ("", "?for=60"):
                assert as_administrator(self.full_node(), {"shop": kill}, query).status == 200

    def test_an_import_of_flags_that_are_off_is_no_kill(self):
        flags = {f"flag{number}": False for number in range(100)}
        assert as_administrator(self.full_node(), {"shop": flags}).status == 422

    def test_turning_a_flag_on_passes(self):
        node = self.full_node(beta={**on_for(users=["bob"]), "enabled": False})
        assert as_administrator(node, {"shop": {"beta": {"enabled": True}}}).status == 200


class UndoTests(PromptTestCase):
    """A scoped token, which cannot force a write, brings back flags whose room others have taken."""

    def setUp(self):
        super().setUp()
        self.node = serving({}, "shop")
        self.environ["ONEVALUE_TOKEN"] = self.node.create("shop", write=[".shop"])
        as_administrator(self.node, {"shop": {"old": TEAM}})
        self.removal = as_administrator(self.node, {"shop": {"old": None}}).json["tag"]
        assert as_administrator(self.node, {"shop": {"new": TEAM}}).status == 200

    def test_it_passes(self):
        status, _, err = self.run_("undo", "--yes", self.removal)
        assert status == 0, err
        assert self.value == {"shop": {"old": TEAM, "new": TEAM}}

    def test_it_passes_while_another_team_writes(self):
        exchange = self.exchange

        def busy_exchange(url, request, *arguments):
            if request.method == "POST":
                as_administrator(self.node, {"ads": len(self.asked)})
            return exchange(url, request, *arguments)

        self.exchange = busy_exchange
        status, _, err = self.run_("undo", "--yes", self.removal)
        assert status == 0, err
        assert self.value["shop"] == {"old": TEAM, "new": TEAM}


class NarrowingTests(SynchronousTestCase):
    def status_of(self, flag, change, **more_keys):
        """Change the keys of a team while the document has not one byte to spare."""
        segments = {"staff": {"users": ["ann"]}, "all": {"percent": 100}, "banned": {"plan": {"trial": True}}}
        value = {"shop": {"nav": flag, "segments": segments, **more_keys}}
        self.patch(flagd_document, "EXPORT_SIZE_MAX", growth_size(export({}), export(value)))
        node = SecuredNode(state=state(1, value))
        node.context.flagd_selectors.record("")
        return patch(node, ".shop", {"shop": change})

    def test_a_lower_percentage_is_accepted(self):
        lower = {"nav": {"enabled": True, "enabled_for": {"percent": 10}}}
        assert self.status_of(on_for(percent=100, segments=["staff"]), lower) == 200
        assert self.status_of(on_for(percent=100) | {"split": {"a": 1, "b": 1}}, lower) == 200
        assert self.status_of(True, lower) == 200
        assert self.status_of(on_for(segments=["all"]), {"segments": {"all": {"percent": 10}}}) == 200

    def test_an_exclusion_is_accepted(self):
        assert self.status_of(on_for(percent=100), {"nav": {"disabled_for": {"users": ["bob"]}}}) == 200
        flag = on_for(percent=100) | {"disabled_for": {"segments": ["banned"]}}
        assert self.status_of(flag, {"segments": {"banned": {"plan": {"free": True}}}}) == 200

    def test_a_narrower_rule_is_accepted(self):
        flag = on_for(rules={"pro": {"plan": "pro", "country": {"not": "FR"}, "percent": 100}, "eu": {"region": "eu"}})
        for rules in ({"pro": {"percent": 10}}, {"eu": {"percent": 10}}, {"pro": {"country": {"not": ["FR", "DE"]}}}):
            assert self.status_of(flag, {"nav": on_for(rules=rules)}) == 200
        assert self.status_of(flag, {"nav": {"disabled_for": {"rules": {"old": {"age": {"below": 18}}}}}}) == 200

    def test_a_stricter_comparison_is_accepted(self):
        flag = on_for(rules={"big": {"seats": {"at_least": 50}}})
        assert self.status_of(flag, {"nav": on_for(rules={"big": {"seats": {"below": 100}}})}) == 200
        assert self.status_of(flag, {"nav": on_for(rules={"big": {"seats": {"at_least": 5000}}})}) == 200

    def test_a_wider_rule_is_refused(self):
        flag = on_for(rules={"pro": {"plan": "pro", "segments": ["staff"]}})
        assert self.status_of(flag, {"nav": on_for(rules={"eu": {"region": "eu"}})}) == 422
        assert self.status_of(flag, {"nav": on_for(rules={"pro": {"plan": ["pro", "team"]}})}) == 422
        assert self.status_of(flag, {"segments": {"staff": {"users": ["ann", "bob"]}}}) == 422

    def test_a_flag_that_gives_an_exception_can_be_lowered(self):
        keys = {"upload_mb": 25, "exceptions": {"upload_mb": {"nav": 500}}}
        assert self.status_of(on_for(percent=100), {"nav": on_for(percent=10)}, **keys) == 200
        assert self.status_of(on_for(percent=100), {"exceptions": {"upload_mb": {"nav": 50000}}}, **keys) == 422

    def test_a_wider_audience_is_refused(self):
        assert self.status_of(on_for(percent=0), {"nav": on_for(percent=10)}) == 422
        assert self.status_of(on_for(percent=50), {"nav": on_for(percent=10, users=["bob"])}) == 422
        assert self.status_of(on_for(segments=["staff"]), {"segments": {"staff": {"users": ["ann", "bob"]}}}) == 422


def on_for(**audience):
    return {"enabled": True, "enabled_for": audience}


class UseTests(SyncTestCase):
    def test_a_provider_counts_with_its_selector(self):
        self.start()
        self.stream(request=message(selector="shop"))
        assert self.node.context.flagd_selectors.recent() == ["shop"]
        self.stream()
        assert is_guarded(self.node)

    def test_a_provider_counts_for_as_long_as_it_is_connected(self):
        self.start()
        start_recorder(self.node)
        self.stream()
        self.reactor.pump([LONG_AFTER_S, RECORD_INTERVAL_S])
        assert is_guarded(self.node)

    def test_another_node_learns_of_a_flags_file_and_remembers_it_after_a_restart(self):
        with_file = WebNode(options=["--flags-file=unused"])
        start_recorder(with_file)
        other = WebNode()
        other.replicator.sync_messages.send(with_file.replicator.sync_message())
        assert is_guarded(other)
        other.journal.contents = self.successResultOf(other.journal.read(read_contents))
        restarted = WebNode(journal=other.journal)
        assert is_guarded(restarted)
        assert restarted.replicator.digests == with_file.replicator.digests

    def test_another_node_learns_of_a_selector_and_remembers_it_after_a_restart(self):
        other = WebNode()
        synchronize(serving({}, "shop"), other)
        other.journal.contents = self.successResultOf(other.journal.read(read_contents))
        assert WebNode(journal=other.journal).context.flagd_selectors.recent() == ["shop"]

    def test_an_unused_selector_is_deleted_from_the_journal(self):
        journal = serving({}, "shop").journal
        journal.contents = self.successResultOf(journal.read(read_contents))
        later = Clock()
        later.advance(LONG_AFTER_S)
        WebNode(journal=journal, clock=later)
        assert "shop" not in [row.key for row in self.successResultOf(journal.read(read_contents)).rows]

    def test_a_selector_does_not_change_the_digest_in_probe_acks(self):
        assert serving({}, "shop").replicator.ack_digest == serving({}).replicator.ack_digest

    def test_the_least_recent_selectors_are_forgotten(self):
        node = serving({}, "old")
        node.clock.advance(3600)
        selectors = [f"team{number}" for number in range(SELECTORS_MAX)]
        for selector in selectors:
            node.context.flagd_selectors.record(selector)
        assert node.context.flagd_selectors.recent() == sorted(selectors)

    def test_a_selector_that_no_message_could_carry_is_ignored(self):
        assert serving({}, "shop", "x" * SELECTORS_SIZE_MAX).context.flagd_selectors.recent() == ["shop"]

    def test_an_impossible_hour_is_ignored(self):
        node = WebNode()
        for hour in ("999999999", "-1", "soon"):
            node.replicator.sync_messages.send(replace(node.replicator.sync_message(), digests={"unselected": hour}))
        assert not is_guarded(node)


class ReportTests(SyncTestCase):
    def test_only_a_provider_that_lacks_flags_is_reported(self):
        self.start(first=state(1, {"shop": TEAM, "ads": TEAM}))
        self.stream(request=message(selector="shop"))
        assert self.problems() == []
        self.stream(request=message(selector="shop,ads"))
        Client(self.service).call("FetchAllFlags")
        assert len(self.problems()) == 2
        check_wording(self.problems())

    def test_a_flags_file_that_lacks_flags_is_reported(self):
        node = WebNode(state=state(1, {"shop": TEAM, "ads": TEAM}), options=["--flags-file=unused"])
        [problem] = node.health.here().problems
        check_wording([problem.text, problem.remedy])

    def test_only_the_write_that_overfills_the_document_gets_a_note(self):
        node = WebNode(options=["--flags-file=unused"])
        responses = [node.put(json.dumps(dict.fromkeys(teams, TEAM)).encode()).json for teams in ("a", "ab", "abc")]
        assert ["notes" in response for response in responses] == [False, True, False]
        printed = io.StringIO()
        print_findings(node_findings(responses[1], None), "written", printed)
        check_wording(printed.getvalue())
