"""The responses to the query about a stage's programs."""

from dataclasses import replace

from twisted.trial.unittest import SynchronousTestCase

from onevalue.features.rollouts.older_release import (
    Evidence,
    GroupCount,
    decode_harm,
    decode_question,
    encode_evidence,
)
from onevalue.health.node_status import RESPONSE_SIZE_MAX
from tests.support.cli.older_command import decode_evidence, missing_proof


def groups(count, proven):
    return [GroupCount(f"{proven}{number:05}", "n" * 48, True, 1, proven) for number in range(count)]


class EvidenceTests(SynchronousTestCase):
    def verdict(self, counts):
        payload = encode_evidence(Evidence(1, groups=counts, hosts=["h" * 128] * 20))
        assert len(payload) <= RESPONSE_SIZE_MAX
        return missing_proof([decode_evidence(payload)], may_be_empty=True)

    def test_any_number_of_proven_groups_pass(self):
        assert self.verdict(groups(500, 1)) == ""

    def test_proven_groups_cannot_crowd_out_one_without_proof(self):
        assert "only 0 of 1" in self.verdict([*groups(500, 1), *groups(1, 0)])

    def test_groups_that_do_not_fit_hold_the_stage_up(self):
        crowded = decode_evidence(encode_evidence(Evidence(1, groups=groups(50, 0))))
        elsewhere = replace(crowded, is_complete=True, groups=[count._replace(proven=1) for count in crowded.groups])
        assert "too many" in missing_proof([crowded, elsewhere], may_be_empty=False)

    def test_malformed_messages_are_ignored(self):
        for payload in (b"", b"\xff", b"[]", b"[" * 5000, b'{"harm": 1}', b'{"id": "", "every_s": NaN}'):
            assert (decode_harm(payload), decode_question(payload)) == (None, None)
