"""`backup` and `restore` with real processes."""

import pytest
import pytest_twisted

from tests.lab.command_process import printed, run


@pytest_twisted.ensureDeferred
async def test_a_backup_is_restored_from_standard_input(sandbox):
    node = await sandbox.node("n1").start()
    await printed(node, sandbox, "set", ".shop.limit=5")
    saved = (await printed(node, sandbox, "backup", "-")).encode()
    await printed(node, sandbox, "set", ".shop.limit=6")
    status, _, errors = await run(node, sandbox, "restore", "-", "--overwrite", stdin=saved)
    assert status == 1
    assert "--yes" in errors
    status, _, errors = await run(node, sandbox, "restore", "-", "--overwrite", "--yes", stdin=saved)
    assert status == 0, errors
    assert await printed(node, sandbox, "get", ".shop.limit") == "5\n"


@pytest.mark.slow
@pytest_twisted.ensureDeferred
async def test_a_backup_fails_only_without_a_majority(sandbox):
    first, second, third = await sandbox.cluster(3)
    await printed(first, sandbox, "set", ".shop.checkout=false", "--ack", "all")
    await third.kill()
    assert (await run(first, sandbox, "backup", "one-down.backup"))[0] == 0
    await second.kill()
    assert (await run(first, sandbox, "backup", "two-down.backup"))[0] == 4
    await printed(first, sandbox, "audit", "--backup", "two-down.backup")  # the file is complete
    assert (await run(first, sandbox, "audit"))[0] == 4
