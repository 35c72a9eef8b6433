"""One more team runs `onevalue rollout` and ramps, one after the other. Every other one has a check that fails."""

import time
from contextlib import closing

from tests.drills.soak.document import FIRST_STEP, RELEASED, RULE, flag_of, is_in_rule, ramp_keys, rollout_keys
from tests.drills.soak.evidence import Release, ReleaseKind
from tests.lab.nodes import ONEVALUE
from tests.lab.processes import Process, environment

PAUSE_S = 8.0
EVERY = "2s"
COMMAND_TIME_MAX_S = 300.0  # a partition pauses a release, and so does a series of restarts


class Releases:
    """The commands use the node that is never restarted, so each of them must learn how it has ended."""

    def __init__(self, cluster, evidence, rng, directory):
        self._cluster = cluster
        self._evidence = evidence
        self._rng = rng
        self._directory = directory

    def run(self, stopping):
        for kind, key, is_bad in _schedule():
            self._release(kind, key, is_bad)
            if stopping.wait(PAUSE_S):
                return

    def _release(self, kind, key, is_bad):
        if kind is ReleaseKind.ROLLOUT:
            canary = self._rng.choice(self._cluster.up()).name
            arguments = ["rollout", f".{key}={RELEASED}", "--stages", f"{canary},50%,100%"]
        else:
            canary = None
            arguments = ["flag", f".{flag_of(key)}", f"{FIRST_STEP}%,50%,{RELEASED}%"]
            if is_in_rule(key):
                arguments += ["--rule", RULE]
        begun_s = time.monotonic()
        check = "false" if is_bad else "true"
        status, last_message = self._run_command([*arguments, "--every", EVERY, "--check", check])
        self._evidence.releases.append(
            Release(kind, key, is_bad, canary, status, begun_s, time.monotonic(), last_message)
        )

    def _run_command(self, arguments):
        node = self._cluster.members[0].node
        environ = environment(self._directory) | {"ONEVALUE_URL": node.url}
        line = f"onevalue {' '.join(arguments)}"
        log = self._directory / "releases.log"
        with log.open("a", encoding="utf-8") as file:
            print("$", line, file=file)
        command = Process(line, [*ONEVALUE, *arguments], environ, self._directory, machine=node.machine, stdout=log)
        with closing(command):
            status = command.wait(COMMAND_TIME_MAX_S)
        return status, last_message_in(log.read_text(encoding="utf-8"))


def last_message_in(log):
    """Return why the last command has ended. A line of advice may follow the reason for a rollback."""
    *_, previous, last = log.splitlines()
    return previous if previous.startswith("Rolled back") else last


def _schedule():
    for number, (rollout_key, ramp_key) in enumerate(zip(rollout_keys(), ramp_keys(), strict=True)):
        is_bad = number % 2 == 1
        yield ReleaseKind.ROLLOUT, rollout_key, is_bad
        yield ReleaseKind.RAMP, ramp_key, is_bad
