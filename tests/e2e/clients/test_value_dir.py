"""`--value-dir`: a Go program that reloads a ConfigMap with viper also reloads from the node's directory."""

import os
import shutil
from pathlib import Path

import pytest_twisted

from tests.lab.processes import Process
from tests.lab.sandbox import Sandbox
from tests.support.skips import skip_if_missing
from tests.support.waiting import eventually

GO_LIBRARIES = Path("/usr/share/gocode")
"""Where Debian puts the source of Go's libraries."""

BUILT_WITHIN_S = 120.0
"""The compiler takes some 8 s, and on a busy machine it has taken more than 60."""

PROGRAM = """
package main

import (
	"fmt"
	"os"

	"github.com/fsnotify/fsnotify"
	"github.com/spf13/viper"
)

func main() {
	viper.SetConfigFile(os.Args[1])
	viper.SetDefault("mode", "none")
	if err := viper.ReadInConfig(); err != nil {
		fmt.Println(err)
	}
	viper.OnConfigChange(func(fsnotify.Event) { fmt.Println("mode:", viper.GetString("mode")) })
	viper.WatchConfig() // returns when it watches
	fmt.Println("mode:", viper.GetString("mode"))
	select {}
}
"""


@pytest_twisted.ensureDeferred
async def test_a_configmap_reloader_works_with_the_value_directory(sandbox: Sandbox) -> None:
    if shutil.which("go") is None or not (GO_LIBRARIES / "src/github.com/spf13/viper").is_dir():
        skip_if_missing("no Go with viper: install Debian's packages golang-go and golang-github-spf13-viper-dev")
    directory = sandbox.directory / "config"
    node = await sandbox.node("n", options=["--value-dir", str(directory)]).start()

    async def write(mode: str) -> None:
        assert (await node.call("PUT", "/v1/value", json={"app.json": {"mode": mode}, "other": 1})).status == 200

    (sandbox.directory / "main.go").write_text(PROGRAM)
    environ = {
        "PATH": os.environ["PATH"],
        "HOME": str(sandbox.directory),
        "GO111MODULE": "off",
        "GOPATH": str(GO_LIBRARIES),
    }
    build_and_run = ["/bin/sh", "-c", 'go build -o program main.go && exec ./program "$0"', str(directory / "app.json")]
    program = Process("program", build_and_run, environ, sandbox.directory)

    async def shown(mode: str) -> bool:
        program.assert_running()
        return program.output.endswith(f"mode: {mode}\n")

    try:
        await eventually(lambda: shown("none"), BUILT_WITHIN_S, "it has started")
        await write("one")
        await eventually(lambda: shown("one"), 10, "it has heard of the new member")
        await write("two")
        await eventually(lambda: shown("two"), 10, "it has reloaded")
        await node.stop()
        await node.start()
        await write("three")
        await eventually(lambda: shown("three"), 10, "it has reloaded again")
    finally:
        await program.kill()
