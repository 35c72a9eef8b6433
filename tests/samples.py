"""The scenarios that CI runs, with `--quick`. The release gate runs all scenarios of these three suites."""

CONFORMANCE = (
    "variants of 10,000 users, as a percentage rises",
    "a selector, and another team's invalid flag",
    "a switch",
    "a node is killed",
    "a node is frozen, behind HAProxy",
    "a node is frozen, with three URLs",
    "a node is partitioned, with three URLs",
    "failover, with one node partitioned",
    "all disks are lost, and a restore",
)

FAULTS = (
    "the read token is replaced",
    "DNS goes silent under open connections",
    "a node behind NAT loses power",
    "n1 is partitioned, at once, with three URLs",
    "apply, a rollout and a ramp avoid a partition, with three URLs",
)

ROLLOUTS = (
    "two teams run gunicorn, and the smaller service crashes",
    "six of nine replicas crash, and restart at other members",
    "an unrelated watch --exec succeeds, but the application is gone, as a ramp",
    "a provider crashes behind an HTTP/2 proxy",
    "Go's provider crashes, as a ramp",
    "another team writes during a good rollout, as a ramp",
    "the previous release on one member, behind NAT",
    "HAProxy; node; gives up; a freeze; a failover beforehand",
    "HAProxy; typescript; restarts at once; a crash on reading; nothing else",
)


def sample_of(scenarios, names):
    """Return the scenarios with these names. An unknown name is an error, so that a renamed scenario stays in CI."""
    if unknown := set(names) - {scenario.name for scenario in scenarios}:
        raise LookupError(f"tests/samples.py names scenarios that do not exist: {sorted(unknown)}")
    return [scenario for scenario in scenarios if scenario.name in names]
