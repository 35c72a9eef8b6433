"""Scripts that edit flags work as they did in earlier releases. Only a command that was typed asks about a surprise."""

import json
import os
import pty
import shlex
import subprocess

import pytest
import pytest_twisted
from twisted.internet.threads import deferToThread

from tests.lab.nodes import ONEVALUE
from tests.lab.processes import environment
from tests.lab.releases import ROOT, code_of, commit_of
from tests.support.flags.edit_table import DOCUMENT, EDITS
from tests.support.flags.examples import on_for, with_rule

SCRIPT_TIME_MAX_S = 240

COMMANDS_OF_0_7 = """\
set .shop.checkout=true
flag .shop.nav 1%
flag .shop.nav 10%,50%,100% --every 0.2s --check 'sh -c "test $ONEVALUE_PERCENT -lt 50"'
flag .shop.nav --add users=acme --for 14d
flag .shop.nav --exclude users=initech --description 'The new menu' --owner storefront
flag .shop.nav 10% --rule germany --where plan=pro --where country=DE
flag .shop.nav --rule germany --where plan=pro,team
flag .shop.nav 0%
flag .shop.nav 25%
flag .shop.nav 25% --rule germany
flag .shop.nav --rule large --where 'seats>=50'
flag .shop.nav --rule germany --where 'country!=FR'
set .shop.nav.enabled_for.rules.large=null
flag .shop.colours --split light=50,dark=25,blue=25
flag .shop.nav off -m INC-412
""".splitlines()

COMMANDS_OF_0_8 = """\
flag .shop.wallet 10%
flag .shop.wallet --restrict --rule germany --where country=DE
flag .shop.wallet --rule germany --where country=DE,AT,FR --dry-run
flag .shop.wallet --rule austria --where country=AT --warnings-as-errors
set .shop.wallet.enabled_for.percent=100 --warnings-as-errors
flag .shop.wallet
flag .shop.wallet --json
set .shop.chekout=false
set .shop.wallet=null
set {}
""".splitlines()


async def shell(sandbox, node, code, script, *, has_terminal=False, typed=b""):
    """Run a script whose `$ONEVALUE` has this code. Return its exit status and standard error."""
    environ = environment(sandbox.directory) | {"PYTHONPATH": str(code), "ONEVALUE_URL": node.url}
    keyboard, terminal = pty.openpty()
    try:
        os.write(keyboard, typed)
        ended = await deferToThread(
            subprocess.run,
            ["bash", "-c", script.replace("$ONEVALUE ", f"{shlex.join(ONEVALUE)} ")],
            stdin=terminal if has_terminal else subprocess.DEVNULL,
            stdout=terminal if has_terminal else subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            text=True,
            env=environ,
            cwd=sandbox.directory,
            start_new_session=True,
            timeout=SCRIPT_TIME_MAX_S,
        )
    finally:
        os.close(keyboard)
        os.close(terminal)
    return ended.returncode, ended.stderr


async def start_beside(sandbox, release):
    """Return a node of a release and one of today, by their code."""
    nodes = {}
    for name, code in (("old", code_of(commit_of(release))), ("new", str(ROOT))):
        nodes[code] = await sandbox.node(name, options=["--ofrep"], environ={"PYTHONPATH": code}).start()
    return nodes


async def same_status(sandbox, nodes, command, *, has_terminal=False):
    """Run a command of both releases. Assert that they give the same status, document and piped output."""
    piped = sandbox.directory / "piped"
    piped.write_text("")
    script = f"$ONEVALUE {command} {'' if has_terminal else '> piped'}; exit $?"
    results = []
    for code, node in nodes.items():
        status, _ = await shell(sandbox, node, code, script, has_terminal=has_terminal, typed=b"n\n")
        state = await node.value()
        results.append((status, state["value"], piped.read_text().replace(state["tag"], "TAG")))
    (*old, old_output), (*new, new_output) = results
    assert new == old, command
    if command.endswith("--json") and old_output:  # an object may gain fields
        assert json.loads(new_output).items() >= json.loads(old_output).items(), command
    else:
        assert new_output == old_output, command
    return status


@pytest.mark.extended
@pytest_twisted.ensureDeferred
async def test_a_script_of_0_7_gets_the_same_documents_and_statuses(sandbox):
    nodes = await start_beside(sandbox, "0.7")
    commands = [*COMMANDS_OF_0_7, """set '.shop.checkout="off"'"""]
    statuses = [await same_status(sandbox, nodes, command, has_terminal=True) for command in commands]
    assert sum(statuses) == 2  # the ramp and the bare percentage


@pytest.mark.extended
@pytest.mark.parametrize("has_terminal", [True, False])
@pytest_twisted.ensureDeferred
async def test_a_script_of_0_8_gets_the_same_documents_statuses_and_output(sandbox, has_terminal):
    nodes = await start_beside(sandbox, "0.8")
    commands = COMMANDS_OF_0_7 + COMMANDS_OF_0_8
    statuses = [await same_status(sandbox, nodes, command, has_terminal=has_terminal) for command in commands]
    assert sum(statuses) == (5 if has_terminal else 3)  # a terminal asks about the typo and the mass removal


@pytest.mark.extended
@pytest_twisted.ensureDeferred
async def test_the_table_of_edits_has_the_statuses_of_0_8_whose_command_keeps_them_with_a_new_node(sandbox):
    node = await sandbox.node("n1", options=["--ofrep"]).start()
    for edit in EDITS:
        for name, arguments in edit.commands(sandbox.directory).items():
            await node.call("PUT", "/v1/value", data=json.dumps(DOCUMENT).encode())
            if name == "apply":  # a write would make its base stale for the next edit
                arguments.append("--dry-run")
            script = f"$ONEVALUE {shlex.join(arguments)} --warnings-as-errors"
            status, errors = await shell(sandbox, node, code_of(commit_of("0.8")), script)
            assert status == (name in edit.fails), (script, errors)


@pytest_twisted.ensureDeferred
async def test_the_pipeline_of_0_8_does_not_fail_on_the_findings_of_a_new_node(sandbox):
    code = code_of(commit_of("0.8"))
    node = await sandbox.node("n1", options=["--ofrep"]).start()
    script = f"""\
set -e
onevalue() {{ $ONEVALUE "$@"; }}
commit() {{ echo "$1" > prod.yaml; git add prod.yaml; git -c user.name=ann -c user.email=a@invalid commit -qm edit; }}
git -C {shlex.quote(str(ROOT))} show {commit_of("0.8")}:deploy/deploy.sh > deploy.sh
git init -q && git remote add origin .
commit '{{rps: 10, checkout: true}}'
onevalue apply prod.yaml && git push -q origin HEAD:refs/onevalue/applied
commit '{{rps: 0.5, checkout: true, checkouts: 1}}'
(. ./deploy.sh)
commit '{{rps: many, checkout: true}}'
(. ./deploy.sh --yes)
"""
    status, errors = await shell(sandbox, node, code, script)
    assert status == 0, errors
    assert (await node.value())["value"] == {"rps": "many", "checkout": True}


@pytest_twisted.ensureDeferred
async def test_a_typed_command_asks(sandbox):
    node = await sandbox.node("n1").start()
    document = {"nav": with_rule(country=["DE", "FR"])}
    await node.call("PUT", "/v1/value", data=json.dumps(document).encode())
    script = "exec $ONEVALUE flag .nav --rule r --where 'country!=FR'"  # it leads its group, as under job control
    status, errors = await shell(sandbox, node, ROOT, script, has_terminal=True, typed=b"n\n")
    assert status == 1
    assert "--exclude country=FR" in errors
    assert (await node.value())["value"] == document


@pytest.mark.parametrize("release", ["0.6", "0.7"])
@pytest_twisted.ensureDeferred
async def test_yes_of_an_older_command_accepts_a_slip(sandbox, release):
    node = await sandbox.node("n1", options=["--ofrep"]).start()
    (sandbox.directory / "prod.json").write_text(json.dumps({"nav": on_for(host=["*.example.com"])}))
    for options, expected in (("", 1), ("--yes", 0)):
        script = f"$ONEVALUE apply prod.json --warnings-as-errors {options}"
        status, errors = await shell(sandbox, node, code_of(commit_of(release)), script)
        assert status == expected, errors


@pytest_twisted.ensureDeferred
async def test_a_node_of_0_7_does_not_fail_a_finished_launch(sandbox):
    node = await sandbox.node("n1", options=["--ofrep"], environ={"PYTHONPATH": code_of(commit_of("0.7"))}).start()
    script = """\
set -e
$ONEVALUE flag .nav 0%
$ONEVALUE flag .nav 100% --rule staff --where team=ours --every 0.2s --check true
$ONEVALUE set .nav.enabled_for.percent=100 --warnings-as-errors
"""
    status, errors = await shell(sandbox, node, ROOT, script)
    assert status == 0, errors
