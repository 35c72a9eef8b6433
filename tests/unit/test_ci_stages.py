"""No stage of .ci/run is left out of the whole run or of the workflow."""

import re
from pathlib import Path

import yaml
from twisted.trial.unittest import SynchronousTestCase

ROOT = Path(__file__).parents[2]


class StageTests(SynchronousTestCase):
    def setUp(self):
        self.script = (ROOT / ".ci/run").read_text("utf-8")
        self.stages = set(re.findall(r"(?m)^stage_(\w+)\(\)", self.script))

    def test_the_whole_run_has_every_stage(self):
        steps = " ".join(re.findall(r"(?m)^step .+", self.script))
        assert set(re.findall(r"stage_(\w+)", steps)) == self.stages

    def test_the_workflow_runs_every_stage(self):
        workflow = yaml.safe_load((ROOT / ".github/workflows/ci.yml").read_text("utf-8"))
        assert set(workflow["jobs"]["stage"]["strategy"]["matrix"]["stage"]) == self.stages
