"""deploy/kubernetes.yaml and deploy/Dockerfile name options, ports and routes that there are, and the same user."""

import re
from pathlib import Path
from typing import Any, cast

import yaml
from klein.resource import KleinResource
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.types import GOSSIP_PORT_DEFAULT, HTTP_PORT_DEFAULT
from onevalue.node.config import OPTIONS
from onevalue.node.options import OF_THE_COMMAND
from onevalue.web.security import Guard
from tests.support.web_node import WebNode

ROOT = Path(__file__).parents[2]
DOCKERFILE = (ROOT / "deploy" / "Dockerfile").read_text("utf-8")
MANIFEST = (ROOT / "deploy" / "kubernetes.yaml").read_text("utf-8")
PAGE = (ROOT / "docs" / "kubernetes.md").read_text("utf-8")
PORTS = {
    ("http", HTTP_PORT_DEFAULT, "TCP"),
    ("gossip-tcp", GOSSIP_PORT_DEFAULT, "TCP"),
    ("gossip-udp", GOSSIP_PORT_DEFAULT, "UDP"),
}


def ports(listed: list[dict[str, Any]], number: str) -> set[tuple[str, int, str]]:
    """Return name, number and protocol of each port."""
    return {(each["name"], each[number], each.get("protocol", "TCP")) for each in listed}


class ContainerTests(SynchronousTestCase):
    """A node in a container."""

    def setUp(self) -> None:
        """Read the manifest."""
        self.programs, self.members, self.priority_class, self.daemon_set = yaml.safe_load_all(MANIFEST)
        self.pod = self.daemon_set["spec"]["template"]["spec"]
        [self.container] = self.pod["containers"]

    def test_each_variable_is_an_option(self) -> None:
        """Or one that the command reads."""
        known = {*OF_THE_COMMAND, *(option.variable for option in OPTIONS.values())}
        found = set(re.findall(r"\bONEVALUE_\w+", DOCKERFILE + MANIFEST + PAGE)) - {"ONEVALUE_PORT"}  # Kubernetes' own
        assert len(found) > 7
        assert found <= known

    def test_ports_are_those_of_a_node(self) -> None:
        """In the image, the pods and the services."""
        exposed = {(int(port), protocol.upper()) for port, protocol in re.findall(r"(\d+)/(tcp|udp)\b", DOCKERFILE)}
        assert exposed == {each[1:] for each in PORTS}
        assert ports(self.container["ports"], "containerPort") == PORTS
        assert ports(self.programs["spec"]["ports"] + self.members["spec"]["ports"], "port") == PORTS

    def test_probes_use_existing_routes(self) -> None:
        """Of the image and the pods."""
        resource = cast("KleinResource", cast("Guard", WebNode().site.resource).resource)
        routes = {rule.rule for rule in resource._app.url_map.iter_rules()}
        asked = [self.container[f"{kind}Probe"]["httpGet"] for kind in ("liveness", "readiness")]
        assert {each["port"] for each in asked} == {"http"}
        assert {*(each["path"] for each in asked), *re.findall(r":8080(/\w+)", DOCKERFILE)} <= routes

    def test_the_image_user_owns_the_volume_and_the_secret(self) -> None:
        """Whom it names by number, as Kubernetes would not start it otherwise."""
        [user] = re.findall(r"^USER (\d+):\1$", DOCKERFILE, re.MULTILINE)
        assert self.pod["securityContext"]["fsGroup"] == int(user)
        assert self.pod["initContainers"][0]["command"][:2] == ["chown", f"{user}:{user}"]

    def test_one_unreachable_windows_or_full_node_does_not_block_updates(self) -> None:
        assert self.daemon_set["spec"]["updateStrategy"]["rollingUpdate"]["maxUnavailable"] > 1
        assert self.pod["nodeSelector"] == {"kubernetes.io/os": "linux"}
        assert self.pod["priorityClassName"] == self.priority_class["metadata"]["name"]
        assert self.priority_class["value"] > 0

    def test_names_within_the_manifest_fit(self) -> None:
        """Services choose the pods, and the pods look for each other by the name of the headless one."""
        labels = self.daemon_set["spec"]["template"]["metadata"]["labels"]
        selectors = [each["spec"]["selector"] for each in (self.members, self.programs)]
        assert [*selectors, self.daemon_set["spec"]["selector"]["matchLabels"]] == [labels] * 3
        [join] = [each["value"] for each in self.container["env"] if each["name"] == "ONEVALUE_JOIN"]
        assert join == self.members["metadata"]["name"]
        assert self.members["spec"]["clusterIP"] == "None"
