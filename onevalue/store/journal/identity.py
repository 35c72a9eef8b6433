"""Who uses a data folder: so a node notices that its folder is a copy of another node's."""

import json
from contextlib import suppress
from dataclasses import asdict, dataclass

_WORDS = {
    "node": "by {}",
    "machine": "on another machine",
    "cluster": "in the cluster {}",
    "label": "with the label {}",
}


@dataclass(frozen=True, slots=True)
class DirectoryIdentity:
    """The marks that a node leaves in its data folder; "" for one that it does not have.

    Attributes:
        node: name of the node.
        machine: is different on each machine.
        cluster: name of the cluster.
        label: label of the cluster.
    """

    node: str
    machine: str = ""
    cluster: str = ""
    label: str = ""

    @property
    def text(self) -> str:
        """The marks as JSON."""
        return json.dumps(asdict(self))

    def stranger(self, kept: str) -> str:
        """Return who else has used a folder last, for people; "" if it was this node, or if that is not known.

        Args:
            kept: the marks in the folder, as JSON; "" in those of earlier releases.
        """
        marks = {}
        with suppress(ValueError):  # damaged marks are as good as none
            marks = json.loads(kept)
        found = {name: str(marks.get(name, "")) for name in _WORDS}
        differ = [name for name, own in asdict(self).items() if own and found[name] and found[name] != own]
        return ", ".join(_WORDS[name].format(found[name]) for name in differ)
