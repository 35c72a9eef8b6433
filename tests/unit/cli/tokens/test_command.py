"""`onevalue token`, its routes, and what `status` reports."""

import json
from dataclasses import replace
from types import SimpleNamespace

from twisted.logger import capturedLogs, formatEvent

from onevalue import __version__
from onevalue.common.membership.members import VERSION_TAG, Status
from onevalue.common.security.tokens import parse_tokens
from onevalue.common.signals import Signal, reraise
from onevalue.features.tokens import routes
from onevalue.features.tokens.feature import load_ledger
from onevalue.features.tokens.grants import Grant
from onevalue.gossip.wire.encryption import Envelope
from onevalue.store.journal.identity import DirectoryIdentity
from onevalue.store.journal.records import Row
from onevalue.store.journal.sqlite.feature_rows import read_feature_rows
from onevalue.web.access import Access
from tests.support.cli.command_in_memory import CommandTestCase
from tests.support.fakes import make_member
from tests.support.golden import check_wording
from tests.support.web import node as web_node
from tests.support.web.secured_node import ADMIN, READER, SecuredNode


class TokenTestCase(CommandTestCase):
    def setUp(self):
        super().setUp()
        self.node = SecuredNode()
        self.environ["ONEVALUE_TOKEN"] = ADMIN

    def create(self, *words):
        status, out, err = self.run_("token", "create", *words)
        assert status == 0, err
        return out.strip()

    def reads(self, token, node=None):
        return (node or self.node).call(token, "GET /v1/value").status == 200

    def rows(self):
        rows = self.successResultOf(self.node.journal.read(read_feature_rows))
        return tuple(row for row in rows if row.feature == "tokens")


class CommandTests(TokenTestCase):
    def test_the_list_names_the_programs_of_each_token(self):
        self.node.follow(self.create("shop"))
        self.node.follow(READER, name="cart")
        assert self.run_("token", "list")[1].splitlines()[-3:] == [
            "    root (write token in line 1 of the token file): none",
            "    read token in line 2 of the token file: cart on web-1",
            "    shop: api on web-1",
        ]

    def test_a_revocation_names_the_programs_that_it_cuts_off(self):
        self.node.follow(self.create("shop"))
        self.node.follow(READER, name="cart")
        status, _, err = self.run_("token", "revoke", "shop")
        assert status == 0
        assert err.endswith(": api on web-1\n")

    def test_a_revocation_lists_the_steps_that_its_holder_has_scheduled(self):
        token = self.create("shop", "--write", ".shop")
        assert self.run_("flag", ".shop.nav", "100%", "--from", "2100-01-01T09:00Z")[0] == 0
        self.environ["ONEVALUE_TOKEN"] = token
        assert self.run_("flag", ".shop.sale", "100%", "--from", "2100-02-02T09:00Z")[0] == 0
        self.environ["ONEVALUE_TOKEN"] = ADMIN
        status, _, err = self.run_("token", "revoke", "shop")
        assert status == 0
        assert "a step of .shop.sale: the raise to 100% at 2100-02-02T09:00Z" in err
        assert ".shop.nav" not in err

    def test_status_warns_of_tokens_that_expire_here_and_at_other_nodes(self):
        token = self.create("shop", "--expires", "100d")
        self.node.clock.advance(96 * 86400)
        self.node.follow(token)
        self.add_responding_members(n2={"advisory": "another expires"})
        out = self.at_terminal("status", "--all")[1]
        assert "the token of program api on web-1 expires in 4 days; create a new token" in out
        assert "n2 reports: another expires" in out
        assert self.run_("status", "--check")[0] == 0

    def test_token_lifecycle(self):
        token = self.create("support", "--write", ".shop.banner", "--write", ".pay", "--expires", "90d")
        self.create("ci", "--rollout", ".shop.release")
        assert (self.reads(token), token[4:] in repr(self.rows())) == (True, False)
        check_wording(self.run_("token", "list")[1])
        assert (self.run_("token", "revoke", "support")[0], self.reads(token)) == (0, False)
        assert [each["name"] for each in json.loads(self.run_("token", "list", "--json")[1])["tokens"]] == ["ci"]
        assert self.run_("token", "revoke", "support")[0] == 1

    def test_a_name_is_free_again_when_its_token_has_expired(self):
        old = self.create("ann", "--expires", "1h")
        assert self.run_("token", "create", "ann")[0] == 1
        self.node.clock.pump([3599.0])
        assert self.reads(old)
        self.node.clock.pump([1.0])
        assert (self.reads(old), "expired" in self.run_("token", "list")[1]) == (False, True)
        assert self.reads(self.create("ann"))

    def test_a_token_works_again_when_a_wrong_clock_is_corrected(self):
        token, right = self.create("ann", "--expires", "1h"), web_node.WALL_TIME_S
        for wall_time_s, works in ((right + 7200, False), (right, True)):
            self.patch(web_node, "WALL_TIME_S", wall_time_s)
            self.node.clock.advance(1)
            assert self.reads(token) == works

    def test_a_host_that_has_left_is_named(self):
        self.create("ann")
        for status in (Status.ALIVE, Status.LEFT):
            self.node.set_members(
                make_member("n1", http="http:8080"), make_member("n2", status=status, http="http:8080")
            )
        assert json.loads(self.run_("token", "revoke", "ann", "--json")[1])["unreached"] == ["n2"]

    def test_revocation_and_expiry_end_streams_and_cached_reads(self):
        tokens = [self.create("revoked"), self.create("expires", "--expires", "5s"), self.create("stays")]
        for token in tokens:
            self.node.start_request("GET", "/v1/watch", headers={"Authorization": f"Bearer {token}"})
            assert self.reads(token)
        self.run_("token", "revoke", "revoked")
        assert (self.node.site.traffic.watchers, self.reads(tokens[0])) == (2, False)
        self.node.clock.pump([1.0] * 6)
        assert self.node.site.traffic.watchers == 1

    def test_a_reload_of_the_token_file_keeps_scoped_tokens(self):
        token = self.create("ann")
        self.node.context.access.tokens = parse_tokens(f"read {'r' * 16}")
        assert self.reads(token)

    def test_hosts_that_are_not_reached_are_named(self):
        self.node.peers["n2"] = n2 = SecuredNode()
        tags = {"http": "http:8080", VERSION_TAG: __version__}
        self.node.set_members(
            *(make_member(n, **tags) for n in ("n1", "n2", "n3")), make_member("n4", status=Status.FAILED, **tags)
        )
        status, token, err = self.run_("token", "create", "ann", "--write", ".shop.baner")
        assert (status, self.reads(token.strip(), n2)) == (0, True)
        check_wording(err)
        status, _, err = self.run_("token", "revoke", "ann")
        assert (status, self.reads(token.strip(), n2)) == (4, False)
        check_wording(err)

    def test_repeating_a_revocation_reports_whether_all_hosts_are_in_sync(self):
        """A host that is up, but lacks the revocation, is named like one that does not respond."""
        self.node, n2 = SecuredNode(hosts=2), SecuredNode()
        self.node.peers["n2"] = n2
        self.create("ann")
        del self.node.peers["n2"]
        assert self.run_("token", "revoke", "ann")[0] == 4
        assert "may still work on n2" in self.run_("token", "revoke", "ann")[2]
        self.node.peers["n2"] = n2
        assert "may still work on n2" in self.run_("token", "revoke", "ann")[2]
        n2.registry.merge(self.node.registry.ledger.entries)
        status, _, err = self.run_("token", "revoke", "ann")
        assert (status, "All nodes have every revocation" in err) == (1, True)

    def test_the_audit_trail_lists_token_changes_on_their_own(self):
        assert "no PATH" in self.usage("audit", ".shop", "--tokens")
        token = self.create("bob", "--write", ".shop", "--rollout", ".shop.release", "--expires", "90d")
        self.run_("set", ".pay.rps=5")
        self.create("board")
        self.environ["ONEVALUE_TOKEN"] = token
        status, _, err = self.run_("audit", "--tokens")
        assert (status, "403 only administrators" in err) == (1, True)
        self.environ["ONEVALUE_TOKEN"] = ADMIN
        self.run_("token", "revoke", "bob", "-m", "left")
        check_wording(self.run_("audit", "--tokens")[1])
        assert "onevalue audit --tokens" in self.run_("audit", "token")[2]
        assert self.node.call(ADMIN, "GET /v1/audit?event=token").status == 400

    def test_token_changes_outlive_the_host_that_logged_them(self):
        self.create("bob", "--write", f".{'k' * 880}", "-m", "hired")
        self.node.clock.advance(5)
        self.run_("token", "revoke", "bob", "-m", "left")
        logged, entries = self.run_("audit", "--tokens"), self.node.registry.ledger.entries
        self.node = SecuredNode()
        self.node.registry.merge(entries)
        _, out, err = self.run_("audit", "--tokens", "--json")
        recovered = [(each["author"], each["host"], each["message"]) for each in map(json.loads, out.splitlines())]
        assert recovered == [("root", "n1", "left"), ("root", "n1", "hired")]
        assert (logged[1].count("token bob"), logged[2], "may be missing: n1" in err) == (2, "", True)
        assert self.node.call(READER, "GET /v1/audit").json["entries"] == []
        assert len(self.node.registry.grants) == 0

    def test_a_mistyped_name_does_not_read_like_a_revoked_one(self):
        token = self.create("support")
        for name in ("suport", "ovt_" + "0" * 48, "root"):
            status, _, err = self.run_("token", "revoke", name)
            assert (status, "nothing was revoked" in err, "All nodes" in err) == (1, True, False)
            check_wording(err)
        assert "token file" in self.run_("token", "revoke", "-", stdin=ADMIN.encode())[2]
        assert self.reads(token)

    def test_a_token_is_revoked_by_its_text_which_is_never_sent(self):
        piped, typed = self.create("ann"), self.create("bob")
        assert self.run_("token", "revoke", "-", stdin=f"{piped}\n".encode())[:2] == (
            0,
            "ann is revoked on all nodes\n",
        )
        assert self.run_("token", "revoke", typed)[:2] == (0, "bob is revoked on all nodes\n")
        assert "revoked already" in self.run_("token", "revoke", typed)[2]
        assert [self.reads(token) or token in repr(self.asked) for token in (piped, typed)] == [False, False]
        assert self.run_("token", "revoke", "-")[0] == 2

    def test_a_host_that_was_rolled_back_has_not_confirmed(self):
        self.create("ann")
        self.node.set_members(make_member("n1", http="http:8080"), make_member("n2", http="http:8080", ov="0.2.0"))
        status, _, err = self.run_("token", "revoke", "ann")
        assert (status, "except on n2" in err) == (4, True)
        assert "may still work on n2" in self.run_("token", "revoke", "ann")[2]

    def test_create_prints_the_expiry(self):
        assert "expires at 2023-11-14T22:14:50Z" in self.run_("token", "create", "ann", "--expires", "90")[2]

    def test_a_scope_that_looks_like_a_pattern_must_exist(self):
        scopes = (".shop.*", ".shop,.pay", "shop,pay", ".*.banner")
        assert [self.run_("token", "create", "ann", "--write", each)[0] for each in scopes] == [1] * 4
        self.run_("set", '.shop."*"=1')
        self.create("ann", "--write", ".shop.*")

    def test_an_administrators_name_is_refused(self):
        assert [self.run_("token", "create", name)[0] for name in ("root", "Root", "root@ci", "roots")] == [1, 1, 1, 0]

    def test_a_scoped_token_is_referred_to_the_administrators(self):
        response = self.node.call(self.create("ads", "--write", ".ads"), "POST /v1/tokens", {"name": "more"})
        assert response.status == 403
        assert "needs the administrator's token" in response.json["detail"]

    def test_refusals_are_logged_with_the_name_of_the_token(self):
        writer, reader = self.create("ads", "--write", ".ads"), self.create("board")
        with capturedLogs() as events:
            for token in (writer, reader):
                assert self.node.call(token, "PATCH /v1/value", {"pay": {"rps": 0}}).status == 403
        first, second = (line for line in map(formatEvent, events) if "with the token" in line)
        assert ("token ads" in first, ".pay.rps" in first, "token board" in second) == (True, True, True)

    def test_a_failed_disk(self):
        token = self.create("ann")
        self.node.journal.close()
        assert self.node.call(ADMIN, "POST /v1/tokens", {"name": "bob"}).status == 504
        status, out, _ = self.run_("token", "revoke", "ann", "--json")
        assert (status, json.loads(out)["unreached"], self.reads(token)) == (4, ["n1"], False)

    def test_tokens_need_a_key_and_a_token_file(self):
        for self.node in (SecuredNode(envelope=Envelope()), SecuredNode(access=Access())):
            status, _, err = self.run_("token", "create", "ann")
            assert (status, self.rows()) == (1, ())
            check_wording(err)

    def test_a_full_ledger_accepts_only_revocations(self):
        self.patch(routes, "ISSUED_MAX", 1)
        self.create("ann")
        assert [self.run_("token", *words)[0] for words in (["create", "bob"], ["revoke", "ann"])] == [1, 0]

    def test_bad_input_changes_nothing(self):
        for words in (["create"], ["list", "a"], ["revoke", "a", "--write", ".a"], ["create", "a", "--expires", "1M"]):
            self.usage("token", *words)
        self.run_("set", ".hosts=[1]")
        for status, fields in (
            (400, {"name": "a b"}),
            (400, {"name": "a", "write": ["shop"]}),
            (400, {"name": "a", "write": [""]}),
            (400, {"name": "a", "rollout": [".shop."]}),
            (400, {"name": "a", "expires_s": ""}),
            (400, {"name": "a", "write": ['."\\ud800"']}),
            (400, {"name": "a", "expires_s": 0}),
            (409, {"name": "a", "write": [".hosts.0"]}),
            (413, {"name": "a", "write": [f".{'k' * 1024}"]}),
        ):
            assert self.node.call(ADMIN, "POST /v1/tokens", fields).status == status
        assert self.rows() == ()


class HealthTests(TokenTestCase):
    def test_affected_hosts_are_reported_once_a_token_exists(self):
        self.create("ann")
        [own] = (each() for each in self.node.health.digests)
        files = {"n2": own, "n3": {"token-file": "0badf00d"}, "n4": {"token-file": "none"}, "old": {}}
        self.add_responding_members(**{name: {"digests": digests} for name, digests in files.items()})
        members = self.node.membership.members()
        self.node.set_members(*(replace(m, tags={"http": m.tags["http"]}) if m.name == "old" else m for m in members))
        problems = self.node.call(ADMIN, "GET /v1/fleet").json["health"]["troubles"]
        assert len(problems) == 3
        check_wording("\n".join(f"{each['text']}: {each['mend']}" for each in problems))

    def test_a_node_that_other_hosts_can_write_at_fails_the_check(self):
        for option in ("--http=0.0.0.0:8080", "--redis=0.0.0.0:6379"):
            self.add_responding_members(n2=self.response_of(None, option))
            status, out, _ = self.run_("status", "--check")
            assert "anyone can write at n2" in out
            assert status == 6

    def test_the_open_node_reports_itself(self):
        self.node = SecuredNode(access=Access(), options=["--http=0.0.0.0:8080"])
        self.add_responding_members(n2=self.response_of(f"write {ADMIN}"))
        assert "anyone can write at n1" in self.run_("status", "--check")[1]

    def test_other_differences_are_warnings_until_a_token_exists(self):
        self.add_responding_members(
            n2=self.response_of(f"read {READER}\n# in another order\nwrite {ADMIN} root"),
            n3=self.response_of(f"write {ADMIN}"),
            n4=self.response_of(None),
        )
        assert self.run_("status", "--check")[0] == 0
        check_wording("\n".join(f"{each['text']}: {each['mend']}" for each in self.warnings()))
        assert self.node.health.advisory() == "", "every node would repeat it"

    def test_a_node_that_sends_no_digest_is_unknown(self):
        self.add_responding_members(n2={})
        assert self.run_("status", "--check")[0] == 0
        assert self.warnings() == []

    def test_a_cluster_without_token_files_is_healthy(self):
        self.node = SecuredNode(access=Access(), options=["--http=0.0.0.0:8080"])
        self.add_responding_members(n2=self.response_of(None, "--http=0.0.0.0:8080"))
        assert self.run_("status", "--check")[0] == 0
        assert self.warnings() == []

    def response_of(self, tokens, *options):
        """Return what a node with this token file, or with none, adds to its status."""
        access = Access(tokens and parse_tokens(tokens))
        [digests] = web_node.WebNode(serves=False, access=access, options=options).health.digests
        return {"digests": digests()}

    def warnings(self):
        return self.node.call(ADMIN, "GET /v1/fleet").json.get("warnings", [])


class CopiedDirectoryTests(TokenTestCase):
    """A data directory that was last used by another node, perhaps of another cluster."""

    def load(self, copied):
        rows = (Row("tokens", "a" * 64, Grant(name="staging").text), Row("tokens", "b" * 64, "revoked"))
        journal = self.node.journal
        journal.save_rows(rows)
        journal.contents = replace(journal.contents, rows=rows, home=DirectoryIdentity("staging-1").text)
        load_ledger(
            self.node.registry,
            SimpleNamespace(home=DirectoryIdentity("n1")),
            SimpleNamespace(journal=journal, copied=copied),
        )
        assert self.node.registry.ledger.entries == {"b" * 64: "revoked"}

    def test_its_grants_are_used_with_its_value(self):
        self.load(copied := SimpleNamespace(concluded=Signal(reraise)))
        copied.concluded.send(True)
        assert (len(self.node.registry.grants), len(self.rows())) == (1, 2)

    def test_its_grants_are_deleted_with_its_value(self):
        self.load(copied := SimpleNamespace(concluded=Signal(reraise)))
        copied.concluded.send(False)
        assert (len(self.node.registry.grants), len(self.rows())) == (0, 1)

    def test_without_a_value_its_grants_are_deleted(self):
        self.load(None)
        assert len(self.rows()) == 1
