"""Programs that are refused for their tokens, from the request to the health report and the count."""

from unittest.mock import patch

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.security.tokens import parse_tokens
from onevalue.programs.dismissals import Dismissal
from onevalue.programs.refusals import refused_programs as refusals
from onevalue.programs.refusals.dismissed import DISMISSED_S
from onevalue.programs.streams.records import REMEMBERED_S
from onevalue.web.access import Access
from tests.support.web.secured_node import ADMIN, READER, SecuredNode

WRONG = "a-token-that-never-was"
REVOKED = "n1 refuses program api on web-1: its token was revoked"


class RefusalTests(SynchronousTestCase):
    def setUp(self):
        self.node = SecuredNode()
        self.programs = self.node.context.programs
        self.revoked = self.node.create("old")
        self.node.call(ADMIN, "DELETE /v1/tokens/old")

    def retry(self, token, seconds=16, processes=("p1",), **program):
        for _ in range(seconds // 2 + 1):
            for process in processes:
                self.node.follow(token, process=process, **program)
            self.node.clock.advance(2)

    def problems(self):
        return [problem.text for problem in self.node.health.health().problems]

    def tally(self):
        return self.node.context.program_count.total()

    def dismiss(self, name, scopes=None):
        Dismissal(name, scopes).apply(self.programs.refusals.alarms())

    def test_the_alarm_begins_after_15_s(self):
        self.retry(self.revoked, 14)
        assert self.problems() == []
        self.retry(self.revoked, 0)
        assert self.problems() == [REVOKED]
        assert self.node.health.health().text == f"{REVOKED}."
        assert b'onevalue_programs_refused{kind="known"} 1.0' in self.node.call(READER, "GET /metrics").body

    def test_an_expired_token_is_known(self):
        token = self.node.create("brief", expires_s=1)
        self.node.clock.advance(3)
        self.retry(token)
        assert self.problems() == ["n1 refuses program api on web-1: its token has expired"]

    def test_a_token_that_left_the_file_is_known(self):
        self.node.context.access.tokens = parse_tokens(f"read {ADMIN}")
        self.retry(READER)
        assert self.problems() == ["n1 refuses program api on web-1: its token was removed from the token file"]

    def test_a_process_that_needed_no_token_stays_known_and_counts_once(self):
        access = Access(parse_tokens(f"write {ADMIN}"), is_insecure=True)
        self.node = SecuredNode(access=access)
        self.node.follow(None)
        access.tokens = parse_tokens(f"read {READER}")
        self.retry(None)
        assert self.tally().total == 1
        self.retry(None, int(REMEMBERED_S))
        assert self.problems() == ["n1 refuses program api on web-1: it sends no token"]
        assert self.tally().total == 1

    def test_each_worker_counts_but_no_rollout_sees_it(self):
        self.retry(self.revoked, processes=("p1", "p2", "p3"))
        assert self.tally().missing_lack == 3
        assert list(self.programs.table) == []

    def test_a_program_that_exits_and_is_restarted_counts_once(self):
        for run in range(10):
            self.retry(self.revoked, 0, [f"run-{run}"])
        assert self.problems() == [REVOKED]
        assert self.tally().missing_lack == 1

    def test_a_redeployment_ends_the_alarm_at_once(self):
        self.retry(self.revoked)
        self.node.follow(READER, process="p2")
        assert self.problems() == []
        self.node.clock.advance(2)
        assert self.tally().total == 1

    def test_a_namesake_with_a_valid_token_hides_nothing(self):
        self.retry(self.revoked)
        self.node.follow(READER, process="p2")
        self.retry(self.revoked, 2)
        assert self.problems() == [REVOKED]
        assert self.tally().total == 2

    def test_a_program_that_stops_trying_is_forgotten(self):
        self.retry(self.revoked)
        self.node.clock.advance(refusals.SILENCE_MIN_S)
        assert self.problems() == []
        assert self.tally().total == 0
        self.node.clock.advance(60)
        assert len(self.programs.refusals) == 0

    def test_unknown_programs_share_a_problem_that_neither_pages_nor_counts(self):
        self.retry(WRONG, name="%1B[2J%0A" + "x" * 500)
        [problem] = self.node.health.health().problems
        assert not problem.here
        assert problem.text.isprintable()
        assert len(problem.text) < 150
        assert self.node.health.warning() == problem.text
        assert self.programs.table.is_empty

    def test_other_requests_raise_nothing(self):
        self.node.call(WRONG, "GET /v1/watch")
        self.node.call(WRONG, "PUT /v1/value", 1)
        self.node.get("/v1/value", OneValue_Program="api")
        assert len(self.programs.refusals) == 0

    def test_a_dismissal_lasts_a_day(self):
        self.retry(self.revoked)
        self.dismiss("api")
        self.retry(self.revoked)
        assert self.problems() == []
        assert self.tally().total == 0
        self.node.clock.advance(DISMISSED_S)
        self.retry(self.revoked)
        assert self.problems() == [REVOKED]

    def test_one_dismissal_covers_all_unknown_programs_and_no_known_one(self):
        self.dismiss("unknown")
        self.retry(WRONG)
        assert self.problems() == []
        self.retry(self.revoked)
        assert self.problems() == [REVOKED]

    def test_a_team_cannot_dismiss_unknown_programs(self):
        self.retry(WRONG)
        self.dismiss("unknown", ["shop"])
        assert len(self.problems()) == 1

    @patch.object(refusals, "PER_CREDENTIAL_MAX", 4)
    def test_a_flood_is_bounded_and_hides_no_known_program(self):
        token = self.node.create("leaked")
        self.node.follow(token)
        self.node.call(ADMIN, "DELETE /v1/tokens/leaked")
        for number in range(40):
            self.node.follow(f"{WRONG}-{number}", name=f"forged-{number}")
            self.node.follow(token, name=f"forged-{number}")
            if number > 10:
                self.node.follow(token)
            self.node.clock.advance(1)
        assert len(self.programs.refusals) == 5 + 5 + 1
        assert self.tally().gap == "n1 has refused programs"
        known, unknown = self.problems()
        assert known.startswith(REVOKED)
        assert unknown.startswith("n1 refuses an unknown program")
