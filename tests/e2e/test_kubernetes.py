"""The pods of deploy/kubernetes.yaml as processes: with its variables, and a name that leads to all of them."""

import os
import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.every_option import KEY
from tests.support.harness import START_WITHIN_S, TWISTD, Node, Sandbox, free_address
from tests.support.skips import demand
from tests.support.waiting import at_once, ensure_deferred, eventually

ROOT = Path(__file__).parents[2]
DAEMON_SET = next(
    each
    for each in yaml.safe_load_all((ROOT / "deploy" / "kubernetes.yaml").read_text())
    if each["kind"] == "DaemonSet"
)
POD = DAEMON_SET["spec"]["template"]["spec"]
TOKEN = "a-token-of-the-cluster"
SECRET = {"keys": KEY, "tokens": f"write {TOKEN}", "token": TOKEN}
WITH_ITS_OWN_NAMES = ("unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"')
"""A network has one name server for all pods; here it is a file, in a namespace that ends with the process."""


class Pod(Node):
    """One of them. It has its host's name and folder, and another address after each restart."""

    def command(self) -> list[str]:
        """Return what the image starts."""
        return [*self.prefix, TWISTD, "--nodaemon", "--pidfile=", "onevalue"]

    def move(self) -> None:
        """Give the next run an address, and the variables that Kubernetes sets."""
        self.host = free_address()
        facts = {"spec.nodeName": self.name, "status.podIP": self.host}
        [container] = POD["containers"]
        self.environ = {each["name"]: self._text(each, facts) for each in container["env"]}

    def _text(self, variable: dict[str, Any], facts: dict[str, str]) -> str:
        """Return the value of a variable, with folders of this test for those of the container."""
        source = variable.get("valueFrom")
        if source:
            return (
                facts[source["fieldRef"]["fieldPath"]]
                if "fieldRef" in source
                else SECRET[source["secretKeyRef"]["key"]]
            )
        text: str = variable["value"]
        mounts = {"/var/lib/onevalue": self.folder / self.name, "/etc/onevalue": self.folder / "secret"}
        return next((text.replace(path, str(here)) for path, here in mounts.items() if text.startswith(path)), text)


def tell_names(file: Path, pods: Sequence[Pod]) -> None:
    """Let the name of the headless service lead to these."""
    file.write_text("".join(f"{pod.host} onevalue-members\n" for pod in pods))


@pytest.mark.without("key-file")  # the manifest names one
@ensure_deferred
async def test_pods_find_each_other_and_keep_the_value(sandbox: Sandbox) -> None:
    """At the first start, in an update of one after the other, and when all hosts start again at once."""
    if os.geteuid() != 0 or shutil.which("unshare") is None:
        demand("a name server of its own needs root and unshare")
    (secret := sandbox.folder / "secret").mkdir()
    for name, text in SECRET.items():
        (secret / name).touch(0o400)
        (secret / name).write_text(text)
    names = sandbox.folder / "names"
    names.touch()  # a new service has no address yet
    prefix = (*WITH_ITS_OWN_NAMES, str(names))
    pods = [Pod(f"host-{i}", "", sandbox.folder, prefix=prefix, without=sandbox.without) for i in range(2)]
    sandbox.nodes += pods
    everybody = {pod.name: "alive" for pod in pods}
    for pod in pods:
        pod.move()
        pod.spawn()

    async def alone() -> bool:
        return all("its name does not resolve" in pod.output for pod in pods)

    await eventually(alone, START_WITHIN_S, "all have looked for the name")
    tell_names(names, pods)
    await at_once(*(pod.sees(everybody) for pod in pods))
    await eventually(pods[0].is_ready, START_WITHIN_S, "the first takes writes")
    assert (await pods[0].set(7)).status == 401, "the tokens do not count"
    answer = await pods[0].call("GET", "/set/7", headers={"Authorization": f"Bearer {TOKEN}"})
    assert answer.status == 200
    await at_once(*(pod.holds(7) for pod in pods))

    for pod in pods:
        await pod.stop()
        pod.move()
        tell_names(names, pods)
        await pod.start()
        assert await pod.get() == "7"
    await at_once(*(pod.sees(everybody) for pod in pods))

    await at_once(*(pod.kill() for pod in pods))
    for pod in pods:
        pod.move()
    tell_names(names, pods)
    await at_once(*(pod.start() for pod in pods))
    await at_once(*(pod.sees(everybody) for pod in pods), *(pod.holds(7) for pod in pods))
