"""How the real command of release 0.5 judges the reports of today's nodes."""

from tests.lab.releases import commit_of, module_of


def _released():
    return module_of(commit_of("0.5"), "features.rollouts.evidence")


def decode_evidence(payload):
    return _released().decode_evidence(payload)


def missing_proof(responses, *, may_be_empty):
    return _released().missing_proof(responses, may_be_empty=may_be_empty)
