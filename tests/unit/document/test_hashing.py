"""A resumed hash is that of the whole text, and the checksum of an edit identifies its result."""

from random import Random

from twisted.trial.unittest import SynchronousTestCase

from onevalue.document.encoding import encode
from onevalue.document.hashing import BLOCK_SIZE, PAGE_SIZE, edit_checksum, resume, still_valid
from onevalue.document.values import canonical, tag_of


class ResumptionTests(SynchronousTestCase):
    def test_edits_around_the_end_of_a_block(self):
        old = Random(1).randbytes(3 * BLOCK_SIZE)
        _, checkpoints = resume((), old)
        for at in (0, BLOCK_SIZE - 1, BLOCK_SIZE, BLOCK_SIZE + 1, 3 * BLOCK_SIZE):
            for new in (old[:at], old[:at] + b"new" + old[at:], old[:at] + old[at + 1 :]):
                valid = still_valid(checkpoints, old, new)
                assert len(valid) == at // BLOCK_SIZE
                assert resume(valid, new)[0] == tag_of(new)

    def test_versions_that_branch_and_are_not_all_hashed(self):
        rng = Random(2)
        versions = [encode(dict.fromkeys("abcdef", "x" * (BLOCK_SIZE // 2)), None)]
        for _ in range(40):
            before = rng.choice(versions)
            version = encode({**before.value, rng.choice("abcdef"): "y" * rng.randrange(BLOCK_SIZE)}, before)
            versions.append(version)
            if rng.random() < 0.7:
                assert version.tag == tag_of(canonical(version.value))

    def test_a_late_key_reuses_the_hash_of_the_start(self):
        first = encode({"a": "x" * 2 * BLOCK_SIZE, "z": 1}, None)
        assert first.tag == tag_of(first.text)
        assert len(encode({**first.value, "z": 2}, first).checkpoints) == 2


class EditChecksumTests(SynchronousTestCase):
    def test_different_results_have_different_checksums(self) -> None:
        """In a uniform text, the shared start and the shared end could overlap."""
        size = 2 * BLOCK_SIZE
        for old in (Random(3).randbytes(size), b"x" * size):
            results = set()
            for at in (0, PAGE_SIZE - 1, PAGE_SIZE, PAGE_SIZE + 1, 2 * PAGE_SIZE, size - PAGE_SIZE, size):
                for removed in (0, 1, PAGE_SIZE, 2 * PAGE_SIZE):
                    for added in (b"", b"a", b"b", b"x", b"x" * PAGE_SIZE):
                        results.add(old[:at] + added + old[at + removed :])
            checksums = {edit_checksum(old, new, "label") for new in results}
            assert "" not in checksums
            assert len(checksums) == len(results)

    def test_distant_changes_have_no_checksum(self) -> None:
        middle = b"x" * 2 * BLOCK_SIZE
        assert edit_checksum(b"a" + middle + b"a", b"b" + middle + b"b", "label") == ""

    def test_wire_format(self) -> None:
        half = b"x" * (BLOCK_SIZE + 1)
        expected = tag_of(b"label 131072 131075 xnewx")
        assert edit_checksum(half + b"a" + half, half + b"new" + half, "label") == expected
