"""Whether a starting voter keeps its stored vote."""

from dataclasses import replace

from twisted.trial.unittest import SynchronousTestCase

from onevalue.features.consensus.lineage import Lineage, Verdict, verdict

PROD, STAGING, TEST = (Lineage(tuple(f"{cluster}{n}" for n in range(3))) for cluster in "pst")
EMPTY = Lineage(("new",), empty=True)


def copied(lineage: Lineage) -> Lineage:
    """Return the lineage of a data directory whose identity has changed."""
    return replace(lineage, copied=True)


class VerdictTests(SynchronousTestCase):
    def test_a_related_majority_is_enough(self) -> None:
        """A restart needs no more voters than a round does, even after a disk was replaced."""
        assert verdict(PROD, [Lineage(("p0", "p1", "new"))], 3) is Verdict.KEEP
        assert verdict(PROD, [PROD, STAGING], 3) is Verdict.KEEP
        assert verdict(copied(PROD), [PROD], 3) is Verdict.KEEP
        assert verdict(PROD, [], 3) is Verdict.WAIT

    def test_a_foreign_majority_discards_the_vote(self) -> None:
        """One foreign voter does not, and neither do two that disagree with each other."""
        assert verdict(STAGING, [PROD, PROD], 3) is Verdict.DISCARD
        for others in ([PROD], [PROD, EMPTY], [PROD, TEST]):
            assert verdict(STAGING, others, 3) is Verdict.WAIT

    def test_copies_do_not_outvote_the_original(self) -> None:
        """Two voters from another cluster's images are two lost disks."""
        assert verdict(PROD, [copied(STAGING)] * 2, 3) is Verdict.WAIT
        assert verdict(copied(STAGING), [copied(STAGING)], 3) is Verdict.WAIT
        assert verdict(copied(STAGING), [copied(STAGING), PROD], 3) is Verdict.DISCARD
        assert verdict(PROD, [EMPTY, EMPTY], 3) is Verdict.KEEP

    def test_a_cluster_that_was_renamed_or_moved_keeps_its_list(self) -> None:
        """Every directory looks like a copy then."""
        assert verdict(copied(PROD), [copied(PROD)] * 2, 3) is Verdict.KEEP
        assert verdict(copied(PROD), [], 1) is Verdict.KEEP
