"""A file removes a killed flag, while a program reports that the default in its code is true."""

import json
from pathlib import Path
from tempfile import TemporaryDirectory

from onevalue.document.paths import patched
from tests.support.features.usage_node import UsageNode, UsageTestCase, check
from tests.support.golden import check_wording

BASE = {"shop": {"refunds": False, "safe": False, "rps": 10}, "billing": dict.fromkeys("abcdefgh", 1)}


class RemovalTests(UsageTestCase):
    def setUp(self):
        super().setUp()
        self.node = UsageNode(BASE)
        self.node.report("api", check("shop.refunds", default=True), check("shop.safe", default=False))
        directory = TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = Path(directory.name)

    @property
    def value(self):
        return self.node.get("/v1/value").json["value"]

    def job(self, commit, *options):
        file, base = self.directory / "prod.json", self.directory / "base.json"
        file.write_text(json.dumps(patched(BASE, commit)))
        base.write_text(json.dumps(BASE))
        return self.run_("apply", str(file), "--base", str(base), "--prune", "--warnings-as-errors", *options)

    def test_the_job_skips_that_removal_writes_the_rest_and_fails(self):
        commit = {"shop": {"refunds": None, "safe": None, "rps": 25}}
        assert self.job(commit)[0] == 1
        assert self.value["shop"] == {"refunds": False, "rps": 25}
        status, out, err = self.job(commit)
        assert status == 1
        check_wording(out.partition("(")[0] + out.rpartition(")")[2] + err)
        assert self.job(commit, "--yes")[0] == 0
        assert self.value == patched(BASE, commit)

    def test_the_rest_of_a_removed_group_goes(self):
        assert self.job({"shop": None})[0] == 1
        assert self.value["shop"] == {"refunds": False}

    def test_a_dry_run_fails_too(self):
        assert self.job({"shop": {"refunds": None}}, "--dry-run")[0] == 1

    def test_json_has_the_finding(self):
        findings = json.loads(self.job({"shop": {"refunds": None}}, "--json")[1])["findings"]
        assert [each["path"] for each in findings if each["code"] == "revived_by_default"] == [".shop.refunds"]
