"""Every disk of a secured cluster is destroyed, and a backup is restored while programs keep running."""

import os
import secrets
import shutil
import subprocess
import sys
from base64 import b64encode
from functools import partial

from tests.drills.exercise import AGREE_WITHIN_S, START_WITHIN_S
from tests.lab.errors import LabError
from tests.lab.nodes import start_all
from tests.lab.processes import environment
from tests.support.waiting import until

TEAMS = ("shop", "search", "ads")
KEYS = 400
DEADLINE_ERROR_MAX_S = 2.0

# Each program prints every new result. No default and no initial value is ever correct.
WATCHER = """
import onevalue
last = None
for reading in onevalue.watch():
    answer = reading.value["shop"]["step"], reading.value["shop"]["checkout"]
    if answer != last:
        print(*(last := answer))
"""
PROVIDER = """
import time
from openfeature import api
from openfeature.contrib.provider.flagd import FlagdProvider

api.set_provider_and_wait(FlagdProvider())
client, last = api.get_client(), None
while not time.sleep(0.02):
    answer = client.get_string_value("shop.step", "default"), client.get_boolean_value("shop.checkout", True)
    if answer != last:
        print(*(last := answer))
"""
PROGRAMS = {"watcher": WATCHER, "provider": PROVIDER}


class Scene:
    """A secured cluster of three nodes, and two programs that read from the third."""

    def __init__(self, exercise):
        self.exercise, self.directory, self.nodes = exercise, exercise.directory, exercise.new_nodes()
        self.admin, self.reader = secrets.token_hex(24), secrets.token_hex(24)
        self.programs = []
        files = {"key": b64encode(os.urandom(32)).decode(), "tokens": f"write {self.admin} ann\nread {self.reader}"}
        for name, text in files.items():
            (self.directory / name).touch(0o600)
            (self.directory / name).write_text(text)
        options = ["--key-file", "key", "--token-file", "tokens", "--cluster-name", "prod", "--flagd-anonymous"]
        options += ["--initial", '{"shop": {"step": "initial", "checkout": true}}']
        for node in self.nodes:
            node.options = [*node.options, *options, "--flagd", node.host]
        exercise.nodes += self.nodes

    def start_nodes(self):
        start_all(self.nodes, START_WITHIN_S)

    def start_programs(self):
        host = self.nodes[2].host
        environ = {"ONEVALUE_URL": host, "ONEVALUE_TOKEN": self.reader, "FLAGD_HOST": host}
        environ |= {"FLAGD_RESOLVER": "in-process", "FLAGD_DEADLINE_MS": "30000"}
        environ |= {"FLAGD_RETRY_BACKOFF_MS": "100", "FLAGD_RETRY_BACKOFF_MAX_MS": "200"}
        for name, source in PROGRAMS.items():
            self.programs.append(self.exercise.start_program(name, source, environ))

    def programs_print(self, *lines):
        """Wait for the last of these lines, and check that they are the programs' whole output."""
        for program in self.programs:
            printed = program.lines
            until(partial(printed.count, lines[-1]), START_WITHIN_S, f"the {program.name} prints {lines[-1]}")
            self.exercise.report.require(printed == [*lines], f"the {program.name} printed {printed}")

    def programs_have_connected(self):
        status = self.call(2, "GET /v1/status").json()
        return status["flagd"]["requests"] and status["http"]["watchers"]

    def call(self, index, route, body=None, token=None):
        method, path = route.split()
        headers = {"Authorization": f"Bearer {token or self.admin}", "Content-Type": "application/json"}
        return self.nodes[index].request(method, path, body, timeout_s=10, headers=headers)

    def command(self, *words):
        line = [sys.executable, "-m", "onevalue", *words, "--url", self.nodes[0].host]
        environ = environment(self.directory) | {"ONEVALUE_TOKEN": self.admin}
        done = subprocess.run(line, cwd=self.directory, env=environ, capture_output=True, text=True, check=False)
        if done.returncode:
            raise LabError(f"onevalue {words[0]} failed: {done.stderr}")
        self.exercise.report.seen(f"onevalue {' '.join(words)}", done.stderr + done.stdout)

    def contents(self, index):
        """Return a node's value, permanent document and tokens, and the deadline of its one override."""
        export = self.call(index, "GET /v1/backup").json()
        [deadline] = export["deadlines"].values()
        return (export["state"]["value"], export["permanent"], export["tokens"]), deadline


def restore(exercise):
    scene, report = Scene(exercise), exercise.report
    call = scene.call
    scene.start_nodes()
    report.done(f"three teams get tokens and write {KEYS} keys; one token is revoked; .shop.checkout is overridden")
    call(0, "PUT /v1/value?ack=all", {team: {} for team in TEAMS} | {"shop": {"step": "before", "checkout": True}})
    tokens = {team: call(0, "POST /v1/tokens", {"name": team, "write": [f".{team}"]}).json()["token"] for team in TEAMS}
    for index, team in enumerate(TEAMS):
        keys = {f"key{number}": number for number in range(index, KEYS - 2, len(TEAMS))}
        call(index, "PATCH /v1/value?ack=all", {team: keys}, tokens[team])
    call(0, "DELETE /v1/tokens/ads")
    call(0, "PATCH /v1/value?ack=all&for=3600", {"shop": {"checkout": False}}, tokens["shop"])
    before, deadline = scene.contents(0)
    report.require(sum(map(len, before[0].values())) == KEYS, "the teams could not write their keys")
    scene.start_programs()
    scene.programs_print("before False")
    scene.command("backup", "prod.backup")
    for number in range(20):  # so that the restored generation is lower than that of the programs
        call(2, "PATCH /v1/value", {"search": {"lost": number}}, tokens["search"])

    report.done("all nodes are killed, lose their disks, and start empty")
    for node in scene.nodes:
        node.close()
        shutil.rmtree(node.data_dir)
    scene.start_nodes()
    until(scene.programs_have_connected, START_WITHIN_S, "both programs have connected to the empty cluster")
    scene.command("restore", "prod.backup")

    def is_restored():
        found = map(scene.contents, range(len(scene.nodes)))
        return all(each == before and abs(due - deadline) < DEADLINE_ERROR_MAX_S for each, due in found)

    until(is_restored, AGREE_WITHIN_S, "all nodes are restored")
    report.value("all nodes have the same value, override, deadline and tokens as before")
    report.require(call(2, "GET /v1/value", token=tokens["ads"]).status == 401, "the revoked token works")

    report.done("the shop team changes a key with its old token")
    call(0, "PATCH /v1/value", {"shop": {"step": "after"}}, tokens["shop"])
    scene.programs_print("before False", "after False")
    report.value("the watcher and the flagd provider gave no wrong answer, and followed the change")
