"""Feature flags without a flag server, with the official clients of OpenFeature.

Programs ask a node by OFREP (`--ofrep`), or read the file of `--value-file`.
"""

import json
import os
import shlex
import sys
from pathlib import Path

import pytest
import pytest_twisted

from tests.lab.command_process import run
from tests.lab.npm import WEB_IMPORTS, node_modules, require_package
from tests.lab.processes import Process
from tests.lab.sandbox import Node, Sandbox, free_address
from tests.support.browser.chromium import CHROMEDRIVER, CHROMIUM, Browser
from tests.support.cli.summaries import without_summary
from tests.support.skips import skip_if_missing
from tests.support.waiting import at_once, eventually

SEEN_WITHIN_S = 15.0
"""The programs poll five times a second, and the provider reads the file twice a second. The rest is start time."""

URL = "http://127.0.0.1:8080"
PAGE = """
<p id="sale">nothing yet</p>
<script type="module">
import { OpenFeature, ProviderEvents } from '@openfeature/web-sdk';
import { OFREPWebProvider } from '@openfeature/ofrep-web-provider';
const show = (sale) => { document.getElementById('sale').textContent = `sale: ${sale}`; };
const update = () => show(OpenFeature.getClient().getBooleanValue('sale', false));
OpenFeature.addHandler(ProviderEvents.Ready, update);
OpenFeature.addHandler(ProviderEvents.ConfigurationChanged, update);
OpenFeature.setProvider(new OFREPWebProvider({ baseUrl: 'NODE', changeDetection: 'polling', pollInterval: 30000 }));
</script>
"""


PYTHON = """
import time
from openfeature import api
%s
while True:
    print("sale:", api.get_client().get_boolean_value("sale", False))
    time.sleep(0.2)
"""
PYTHON_OFREP = (
    PYTHON
    % f"""
from openfeature.contrib.provider.ofrep import OFREPProvider
api.set_provider(OFREPProvider("{URL}"))
"""
)
PYTHON_FILE = (
    PYTHON
    % """
from openfeature.contrib.provider.flagd import FlagdProvider
from openfeature.contrib.provider.flagd.config import ResolverType
api.set_provider_and_wait(FlagdProvider(resolver_type=ResolverType.FILE, offline_flag_source_path="flags.json"))
"""
)
JAVASCRIPT_OFREP = f"""
import {{ OpenFeature }} from '@openfeature/server-sdk';
import {{ OFREPProvider }} from '@openfeature/ofrep-provider';
await OpenFeature.setProviderAndWait(new OFREPProvider({{ baseUrl: '{URL}' }}));
setInterval(async () => console.log('sale:', await OpenFeature.getClient().getBooleanValue('sale', false)), 200);
"""


def program(sandbox: Sandbox, name: str, source: str, node: Node, *, file: str = "flags.json") -> Process:
    code = source.replace(URL, node.url).replace("flags.json", file)
    if source == JAVASCRIPT_OFREP:
        command = ["node", "--input-type=module", "-e", code]
    else:
        command = [sys.executable, "-u", "-c", code]
    return Process(name, command, {"PATH": os.environ["PATH"]}, sandbox.directory)


async def shows(program: Process, text: str) -> None:
    async def check() -> bool:
        program.assert_running()
        return program.output.lower().endswith(f"sale: {text}\n")

    await eventually(check, SEEN_WITHIN_S, f"{program.name} says {text!r}")


@pytest_twisted.ensureDeferred
async def test_programs_in_two_languages_query_their_local_nodes(sandbox: Sandbox) -> None:
    require_package("openfeature.contrib.provider.ofrep", "openfeature-provider-ofrep")
    (sandbox.directory / "node_modules").symlink_to(node_modules())
    one = await sandbox.node("n1", options=["--ofrep"]).start()
    two = await sandbox.node("n2", join=[one], options=["--ofrep"]).start()
    assert (await run(two, sandbox, "set", '{"sale": true}'))[0] == 0
    programs = [
        program(sandbox, "Python", PYTHON_OFREP, one),
        program(sandbox, "Node.js", JAVASCRIPT_OFREP, one),
    ]
    try:
        await at_once(*(shows(each, "true") for each in programs))
        assert (await run(two, sandbox, "set", ".sale=false"))[0] == 0
        await at_once(*(shows(each, "false") for each in programs))
        assert two.process is not None
        await two.process.kill()
        assert (await run(one, sandbox, "undo", ".sale", "--yes"))[0] == 0
        await at_once(*(shows(each, "true") for each in programs))
    finally:
        await at_once(*(each.kill() for each in programs))


@pytest.mark.parametrize(
    ("edit", "tab_count"),
    [
        # Six streams would take all of Chromium's connections.
        pytest.param(("30000", "500"), 7, id="polling"),
        pytest.param(("'polling'", "'sse'"), 1, id="stream"),  # the test ends before its first poll
    ],
)
@pytest_twisted.ensureDeferred
async def test_a_web_page_of_another_site_follows_a_switch(sandbox: Sandbox, edit, tab_count) -> None:
    """The page is opened before any flag is written."""
    if not (CHROMIUM and CHROMEDRIVER):
        skip_if_missing("no browser on this machine: install Debian's packages chromium and chromium-driver")
    site = sandbox.directory / "site"
    site.mkdir()
    (site / "node_modules").symlink_to(node_modules())
    host = free_address()
    node = await sandbox.node("n1", options=["--ofrep", "--cors-origin", f"http://{host}:8000"]).start()
    code = PAGE.replace("NODE", node.url).replace(*edit)
    assert edit[1] in code
    assert node.url in code
    (site / "index.html").write_text(WEB_IMPORTS + code, encoding="utf-8")
    serve = [sys.executable, "-u", "-m", "http.server", "8000", "--bind", host, "--directory", str(site)]
    server = Process("site", serve, {}, sandbox.directory)
    browser = Browser(sandbox.directory / "chromium")
    try:
        await eventually(lambda: served(server), SEEN_WITHIN_S, "the site is there")
        browser.open(f"http://{host}:8000/")
        for _ in range(tab_count - 1):
            await browser.wait_for_text("sale", "sale: false")
            browser.open_tab(f"http://{host}:8000/")
        await browser.wait_for_text("sale", "sale: false")  # the default in the page
        assert (await run(node, sandbox, "set", '{"sale": true}'))[0] == 0
        await browser.wait_for_text("sale", "sale: true")
        assert (await run(node, sandbox, "set", ".sale=false"))[0] == 0
        await browser.wait_for_text("sale", "sale: false")
        assert browser.console_errors() == []
    finally:
        browser.close()
        await server.kill()


async def served(server: Process) -> bool:
    return "Serving HTTP" in server.output


@pytest_twisted.ensureDeferred
async def test_programs_on_all_hosts_see_that_a_flag_is_switched_in_their_file(sandbox: Sandbox) -> None:
    require_package("openfeature.contrib.provider.flagd", "openfeature-provider-flagd")
    files = [sandbox.directory / "flags1.json", sandbox.directory / "flags2.json"]
    one = await sandbox.node("n1", options=["--value-file", str(files[0])]).start()
    await sandbox.node("n2", join=[one], options=["--value-file", str(files[1])]).start()
    flag = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}
    assert (await run(one, sandbox, "set", json.dumps({"flags": {"sale": flag}})))[0] == 0
    await eventually(lambda: written(files), SEEN_WITHIN_S, "both files hold the flags")
    programs = [program(sandbox, file.name, PYTHON_FILE, one, file=str(file)) for file in files]
    try:
        await at_once(*(shows(each, "true") for each in programs))
        assert (await run(one, sandbox, "set", '.flags.sale.defaultVariant="off"'))[0] == 0
        await at_once(*(shows(each, "false") for each in programs))
    finally:
        await at_once(*(each.kill() for each in programs))


@pytest_twisted.ensureDeferred
async def test_the_suggested_command_switches_a_flag_with_rules_for_every_program(sandbox: Sandbox) -> None:
    require_package("openfeature.contrib.provider.flagd", "openfeature-provider-flagd")
    require_package("openfeature.contrib.provider.ofrep", "openfeature-provider-ofrep")
    file = sandbox.directory / "flags.json"
    node = await sandbox.node("n1", options=["--ofrep", "--value-file", str(file)]).start()
    flag = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "off"}
    with_rules = json.dumps({"flags": {"sale": {**flag, "targeting": {"if": [True, "on"]}}}})
    assert (await run(node, sandbox, "set", with_rules))[0] == 0
    await eventually(lambda: written([file]), SEEN_WITHIN_S, "the file holds the flags")
    programs = [
        program(sandbox, "file", PYTHON_FILE, node, file=str(file)),
        program(sandbox, "OFREP", PYTHON_OFREP, node),
    ]
    try:
        await at_once(*(shows(each, "true") for each in programs))
        status, _, errors = await run(node, sandbox, "set", ".sale=false")
        line = shlex.split(errors.partition("onevalue set ")[2])
        assert (status, bool(line)) == (0, True)
        status, _, err = await run(node, sandbox, "set", *line)
        assert (status, without_summary(err)) == (0, "")
        await at_once(*(shows(each, "false") for each in programs))
        assert (await run(node, sandbox, "set", with_rules, "--yes"))[0] == 0
        await at_once(*(shows(each, "true") for each in programs))
        assert (await run(node, sandbox, "flag", ".flags.sale", "off"))[0] == 0
        await at_once(*(shows(each, "false") for each in programs))
    finally:
        await at_once(*(each.kill() for each in programs))


async def written(files: list[Path]) -> bool:
    return all(b"flags" in file.read_bytes() for file in files)
