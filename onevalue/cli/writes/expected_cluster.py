"""Keep a write from a cluster that has another name than ONEVALUE_CLUSTER_NAME.

Reads follow the name that most URLs have, as after a renaming. A write that only takes away does too, with a warning,
because a stale variable must not block a kill switch.
"""

from collections.abc import Callable

from onevalue.client.node_choice.cluster_names import ClusterNames
from onevalue.client.node_choice.policy import PROBE
from onevalue.client.plans import Plan, Request, exchange
from onevalue.client.responses import Response, decode, reading
from onevalue.client.writes.failover import unreachable
from onevalue.common.errors import RefusedError

_READ = Request("GET", "/v1/value")


class ExpectedCluster:
    """Judges the writes of one command.

    Args:
        names: what the command's reads have shown.
        is_kill: whether the command is known to be a kill. Then its preparing writes pass too.
    """

    def __init__(
        self, name: str, names: ClusterNames, timeout_s: float, warn: Callable[[str], object], *, is_kill: bool
    ) -> None:
        self._name = name
        self._timeout_s = timeout_s
        self._warn = warn
        self._is_kill = is_kill
        self._names = names
        self._has_warned = False

    def admit(self, url: str, request: Request) -> Plan[None]:
        """Raise RefusedError unless the write may go to this URL, or UnreachableError if the URL does not respond."""
        actual = self._names.name_at(url)
        if not actual and not self._is_kill:
            actual = (yield from self._read(url, PROBE)).cluster_name
        if not actual or actual == self._name:
            return
        mismatch = f"{url} belongs to the cluster {actual!r}, but ONEVALUE_CLUSTER_NAME is {self._name!r}"
        if not self._is_kill and not (yield from self._only_takes_away(url, request)):
            raise RefusedError(f"{mismatch}, so this write was not sent there. Correct that variable, or ONEVALUE_URL")
        if not self._has_warned:
            self._has_warned = True
            self._warn(f"{mismatch}. A write that only takes features away goes there anyway")

    def _only_takes_away(self, url: str, request: Request) -> Plan[bool]:
        from onevalue.flags.kills import only_takes_away, patch_only_takes_away  # noqa: PLC0415  # slow to import

        state = reading((yield from self._read(url, _READ))).state
        route = request.path.partition("?")[0].removesuffix("/dry-run")
        match request.method, route:
            case "PATCH", "/v1/value":
                return patch_only_takes_away(decode(request.body or b""), state.value, state.newest)
            case "PUT", "/v1/value":
                return only_takes_away(state.value, decode(request.body or b""))
            case "DELETE", "/v1/rollout":
                return only_takes_away(state.newest, state.value)
            case _:
                return False

    def _read(self, url: str, request: Request) -> Plan[Response]:
        outcome = yield from exchange(url, request, self._timeout_s)
        if not isinstance(outcome, Response) or outcome.status >= 500:
            raise unreachable([(url, outcome)])
        return outcome
