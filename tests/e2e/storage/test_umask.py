"""The files of values obey the node's umask, and `status` warns if that shuts out their readers."""

import os
import stat

import pytest_twisted

from tests.lab.command_process import printed
from tests.support.waiting import eventually

WARNING = "only the node's user can read"


@pytest_twisted.ensureDeferred
async def test_private_files_get_a_warning_and_pass_the_check(sandbox):
    node = sandbox.node("n1", forked=False)
    before = os.umask(0o077)
    try:
        node.spawn()
    finally:
        os.umask(before)
    await eventually(node.is_ready, 20, "the node is ready")
    await printed(node, sandbox, "set", ".checkout=true")

    async def has_warnings(count):
        return (await printed(node, sandbox, "status")).count(WARNING) == count

    await eventually(lambda: has_warnings(3), 20, "status warns of the value file, the directory and the flags file")
    await printed(node, sandbox, "status", "--check")
    files = [sandbox.directory / name for name in ("n1.value", "n1.flags", "n1.values/checkout")]
    assert [stat.S_IMODE(file.stat().st_mode) for file in files] == [0o600] * 3

    for path in (*files, sandbox.directory / "n1.values", sandbox.directory / "n1.values/..data"):
        path.chmod(0o755 if path.is_dir() else 0o644)
    await eventually(lambda: has_warnings(0), 20, "the warnings end")
