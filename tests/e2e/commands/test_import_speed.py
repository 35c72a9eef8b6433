"""The time that `onevalue import` needs for a large company's flags."""

import json
import subprocess
import sys
import time
from itertools import cycle
from random import Random

import pytest

from tests.support.flags.imports import launchdarkly, unleash
from tests.support.flags.imports.typical import FLAGS, SEGMENTS
from tools.bench.deadlines import Deadline

FLAG_COUNT = 5000


def from_launchdarkly():
    copies = {f"{key}-{number}": FLAGS[key] for number, key in zip(range(FLAG_COUNT - len(FLAGS)), cycle(FLAGS))}
    return launchdarkly.environment(FLAGS | copies, SEGMENTS)


def from_unleash():
    return unleash.random_environment(Random(0), FLAG_COUNT)


@pytest.mark.timed
@pytest.mark.parametrize(("service", "make_data"), [("launchdarkly", from_launchdarkly), ("unleash", from_unleash)])
def test_thousands_of_flags_give_a_file_that_passes_check(service, make_data, tmp_path):
    command = [sys.executable, "-m", "onevalue"]
    (tmp_path / "source.json").write_text(json.dumps(make_data(), indent=2))
    began_s = time.monotonic()
    done = subprocess.run([*command, "import", service, "source.json"], cwd=tmp_path, capture_output=True, check=False)
    Deadline.IMPORT.record(time.monotonic() - began_s)
    assert done.stderr.splitlines()[-1].startswith(b"onevalue: converted 5000 flags")
    (tmp_path / "flags.yaml").write_bytes(done.stdout)
    subprocess.run([*command, "check", "flags.yaml"], cwd=tmp_path, capture_output=True, check=True)
