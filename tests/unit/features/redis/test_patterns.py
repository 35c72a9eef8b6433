"""Patterns of keys and channels. redis-server 8.8 gives the same results."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.features.redis.patterns import PATTERN_SIZE_MAX, key_of, matches


class PatternTests(SynchronousTestCase):
    def test_glob_syntax(self) -> None:
        for pattern, response in [
            (b"*", True),
            (b"val*", True),
            (b"*l*e", True),
            (b"v?lue", True),
            (b"?????", True),
            (b"????", False),
            (b"value*?", False),
            (b"[uvw]alue", True),
            (b"[^a]*", True),
            (b"[^v]*", False),
            (b"[!v]*", True),
            (b"[a-w]*", True),
            (b"[w-a]*", True),
            (b"[a-u]*", False),
            (rb"[\v]*", True),
            (rb"\v\alue", True),
            (rb"\*", False),
            (b"v[a", False),
            (b"*[e", True),
            (b"[]value", False),
            (b"[^]alue", True),
            (b"VALUE", False),
            (b"", False),
        ]:
            assert matches(b"value", pattern) == response, pattern
        assert matches(b"a*b", rb"a\*b")
        assert matches(b"a\\", b"a\\")
        assert matches(b"]", rb"[\]]")

    def test_the_matching_key_is_returned(self) -> None:
        assert [key_of(each) for each in (b"*", b"v*", b"o*", b"x*")] == [b"value", b"value", b"onevalue", None]

    def test_a_pattern_with_many_stars_is_matched_quickly(self) -> None:
        assert not matches(b"v" * 1000, b"*v" * (PATTERN_SIZE_MAX // 2 - 1) + b"*x")
