"""Report the hosts on which tokens work differently, because their token files differ."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from hashlib import sha256

from onevalue.common.monitoring.problems import NAMED_MAX, Problem, SharedProblem
from onevalue.common.security.tokens import Tokens
from onevalue.common.text.wording import first_few
from onevalue.features.tokens.registry import Registry
from onevalue.health.fleet import Fleet
from onevalue.web.access import Access

TOKEN_FILE = "token-file"  # noqa: S105  # the name of a digest
NO_FILE = "none"
OPEN = "open"  # sent with the digests by a node that serves other hosts without a token

_ADD_FILE = "copy the token file there, and restart the node. Without the systemd service, add --token-file"

DigestsByHost = Mapping[str, Mapping[str, str]]


@dataclass(frozen=True, slots=True, kw_only=True)
class TokenHealth:
    """Compares the digests of the token files, which hosts include in their responses to status queries.

    Attributes:
        serves_other_hosts: whether other hosts can reach one of this node's client ports.
    """

    name: str
    registry: Registry
    access: Access
    fleet: Fleet
    serves_other_hosts: bool

    def digests(self) -> Mapping[str, str]:
        """Return the digest of this node's token file, for its status response."""
        digests = {TOKEN_FILE: _digest_of(self.access.tokens)}
        if self.access.tokens is None and self.serves_other_hosts:
            digests[OPEN] = "yes"
        return digests

    def problems(self) -> Iterator[Problem]:
        """Yield what fails the check: an open node beside protected ones, or any difference once a token was issued."""
        hosts = self._reported()
        if self.registry.ledger.entries:
            yield from _without_file(_lacking_file(hosts))
            yield from _odd_files(hosts)
        elif _any_has_file(hosts):
            yield from _without_file([name for name, digests in hosts.items() if OPEN in digests])

    def advisories(self) -> Iterator[Problem]:
        """Yield the differences that `problems` does not."""
        hosts = self._reported()
        if self.registry.ledger.entries or not _any_has_file(hosts):
            return
        if lacking := [name for name in _lacking_file(hosts) if OPEN not in hosts[name]]:
            text = f"local programs and proxies can write at {listed_hosts(lacking)}: there is no token file"
            yield SharedProblem(text, _ADD_FILE)
        yield from _odd_files(hosts)

    def _reported(self) -> DigestsByHost:
        """Leave out a status without that digest, which is optional on the wire."""
        hosts = {self.name: self.digests()}
        for name, status in self.fleet.recent_statuses().items():
            if TOKEN_FILE in status.digests:
                hosts[name] = status.digests
        return hosts


def _lacking_file(hosts: DigestsByHost) -> list[str]:
    return [name for name, digests in hosts.items() if digests[TOKEN_FILE] == NO_FILE]


def _any_has_file(hosts: DigestsByHost) -> bool:
    return len(_lacking_file(hosts)) < len(hosts)


def _without_file(names: Sequence[str]) -> Iterator[Problem]:
    if names:
        yield SharedProblem(f"anyone can write at {listed_hosts(names)}: there is no token file", _ADD_FILE)


def _odd_files(hosts: DigestsByHost) -> Iterator[Problem]:
    """Yield a problem for the hosts whose file differs from that of most hosts."""
    files = {name: digests[TOKEN_FILE] for name, digests in hosts.items() if digests[TOKEN_FILE] != NO_FILE}
    counts = Counter(files.values())
    usual = max(counts, key=lambda digest: (counts[digest], digest), default=NO_FILE)
    if odd := [name for name, digest in files.items() if digest != usual]:
        example = min(name for name, digest in files.items() if digest == usual)
        remedy = "give all nodes the same token file, and reload them"
        yield SharedProblem(f"the token file on {listed_hosts(odd)} differs from that on {example}", remedy)


def _digest_of(tokens: Tokens | None) -> str:
    if tokens is None:
        return NO_FILE
    lines = sorted((digest.hex(), right.value, tokens.comments.get(digest)) for digest, right in tokens.rights.items())
    return sha256(ascii(lines).encode()).hexdigest()[:8]


def listed_hosts(hosts: Sequence[str]) -> str:
    return first_few(sorted(hosts), NAMED_MAX)
