"""The Kubernetes manifests in deploy/, and what Kubernetes would start for their pods."""

import json
import re
from copy import deepcopy
from functools import cache
from pathlib import Path

import yaml

DEPLOY = Path(__file__).parents[3] / "deploy"
DOCKERFILE = (DEPLOY / "Dockerfile").read_text("utf-8")
GUIDE = (DEPLOY.parent / "docs/operations/kubernetes.md").read_text("utf-8")
DAEMON_SET, STATEFUL_SET = DEPLOY / "kubernetes.yaml", DEPLOY / "kubernetes-statefulset.yaml"


@cache
def _objects_in(text):
    return list(yaml.safe_load_all(text))


def object_in(manifest, kind, name="onevalue"):
    objects = _objects_in(manifest.read_text("utf-8"))
    [found] = [each for each in objects if (each["kind"], each["metadata"]["name"]) == (kind, name)]
    return deepcopy(found)


def documented_overlay():
    """Return the guide's kustomization.yaml, and the patch in it."""
    [text] = re.findall(r"```yaml\n(resources:.*?)```", GUIDE, re.DOTALL)
    overlay = yaml.safe_load(text)
    return overlay, yaml.safe_load(overlay["patches"][0]["patch"])


def container_of(workload):
    [container] = workload["spec"]["template"]["spec"]["containers"]
    return container


def command_of(container):
    """Return the command line. The program is a name on the image's PATH."""
    entrypoint = json.loads(re.findall(r"^ENTRYPOINT (.*)", DOCKERFILE, re.MULTILINE)[0])
    return [*container.get("command", entrypoint), *container.get("args", [])]


def environment_of(container, fields, volumes):
    """Return the variables of the image and the container. Those from optional secrets are left out.

    Args:
        container: its specification.
        fields: the pod's fields, by path.
        volumes: the directory that replaces each volume's mount path, by the volume's name.
    """
    environ = dict(re.findall(r"^ +(ONEVALUE_\w+)=(\S+)", DOCKERFILE, re.MULTILINE))
    for variable in container["env"]:
        match variable:
            case {"value": text}:
                for mount in container["volumeMounts"]:
                    text = re.sub(f"^{mount['mountPath']}", str(volumes[mount["name"]]), text)
                environ[variable["name"]] = text
            case {"valueFrom": {"fieldRef": {"fieldPath": path}}}:
                environ[variable["name"]] = fields[path]
            case _:
                assert variable["valueFrom"]["secretKeyRef"]["optional"]
    return environ
