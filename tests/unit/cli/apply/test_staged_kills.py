"""A job with `--stages` runs during an incident, so its check fails. The rollback must not undo its kills."""

import json
import shlex
from pathlib import Path
from tempfile import TemporaryDirectory

from onevalue.document.paths import patched
from tests.support.cli.command_in_memory import json_response
from tests.support.cli.ramp_cluster import RampTestCase

BASE = {"checkout": True, "wallet": False, "release": "v1"}
KILL = {"checkout": False}
RELEASE = {"release": "v2"}


class StagedKillTests(RampTestCase):
    def setUp(self):
        super().setUp()
        self.directory = Path(self.enterContext(TemporaryDirectory()))
        assert self.run_("set", json.dumps(BASE), "--yes")[0] == 0
        self.check = lambda _: 1

    def job(self, commit, *options):
        for name, value in (("base.json", BASE), ("prod.json", patched(BASE, commit))):
            (self.directory / name).write_text(json.dumps(value))
        files = (str(self.directory / "prod.json"), "--base", str(self.directory / "base.json"))
        status, _, err = self.run_(
            "apply", *files, "--stages", "34%,100%", "--every", "1s", "--check", "true", *options
        )
        self.cluster.run_for(1)
        return status, err

    def check_value(self, change):
        assert [node.current.whole for node in self.cluster.nodes] == [patched(BASE, change)] * 3

    def check_advice(self, err):
        command = next(line for line in err.splitlines() if line.startswith("  onevalue flag"))
        assert command == "  onevalue flag .checkout off"
        assert self.run_(*shlex.split(command)[1:])[0] == 0
        self.cluster.run_for(1)
        self.check_value(KILL)

    def test_a_commit_of_only_kills_needs_no_check(self):
        status, err = self.job(KILL)
        assert status == 0, err
        assert self.checked == []
        self.check_value(KILL)

    def test_the_rollback_reverts_only_the_rest(self):
        status, err = self.job(KILL | RELEASE)
        assert status == 1
        assert "ahead of the rollout" in err
        self.check_value(KILL)

    def test_a_retry_rolls_out_the_rest(self):
        self.job(KILL | RELEASE)
        self.check = lambda _: 0
        status, err = self.job(KILL | RELEASE)
        assert status == 0, err
        self.check_value(KILL | RELEASE)

    def test_a_healthy_job_writes_everything(self):
        self.check = lambda _: 0
        status, err = self.job(KILL | RELEASE)
        assert status == 0, err
        self.check_value(KILL | RELEASE)

    def test_a_dry_run_writes_no_kill(self):
        status, err = self.job(KILL | RELEASE, "--dry-run")
        assert status == 0, err
        self.check_value({})

    def test_a_swap_is_staged_whole(self):
        status, err = self.job(KILL | {"wallet": True})
        assert status == 1
        self.check_value({})
        self.check_advice(err)

    def test_a_token_that_may_only_roll_out_stages_its_kills(self):
        exchange = self.exchange

        def refusing(url, request, *more):
            if request.method != "GET" and request.path.startswith("/v1/value"):
                return json_response(403, {"detail": "this token may only roll out .checkout"})
            return exchange(url, request, *more)

        self.exchange = refusing
        status, err = self.job(KILL | RELEASE)
        self.exchange = exchange
        assert status == 1
        assert self.checked
        self.check_value({})
        self.check_advice(err)
