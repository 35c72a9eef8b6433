"""An irregular document, and the writes that age it.

Uniform documents hide cliffs. This one has groups of all sizes and depths, rules, segments and variants.
"""

from collections.abc import Iterator
from random import Random
from typing import Any

from onevalue.document.paths import Path, with_key
from onevalue.document.values import Value

WORDS = ("cart", "pay", "search", "nav", "promo", "ship", "login", "price", "stock", "chat", "feed", "ads", "tax")
RULES: tuple[Value, ...] = (
    {"os": "ios", "app": {"version_at_least": "2.17"}},
    {"email": {"ends_with": "@shop.example"}},
    {"plan": {"not": "free"}, "percent": 20, "percent_by": "org"},
    {"seats": {"at_least": 50}},
)
USER_COUNT = 100_000
FLAGS_PER_GROUP = 30
FLAGS_PER_SEGMENT = 40


class Company:
    """Makes a document with about this many flags. Its largest group is `.shop`, with the flag `.shop.nav`.

    Attributes:
        flags: the path of each flag that has an audience, except `.shop.nav`.
    """

    def __init__(self, flag_count: int, seed: int = 1) -> None:
        self.flag_count = flag_count
        self._rng = Random(seed)
        segments = {"staff": self.users(20), "beta": self.users(flag_count // 2)}
        for number in range(flag_count // FLAGS_PER_SEGMENT):
            segments[f"segment{number}"] = self.users(self._rng.randint(2, 30))
        self._segment_names = [*segments]
        self.flags: list[Path] = []
        shop = {"nav": {"enabled": True, "enabled_for": {"percent": 10}}, "limit": 1, "counter": 0}
        self.document: Any = {"segments": segments, "shop": shop}
        for path in self._paths(flag_count):
            flag: Value = self._rng.random() < 0.5
            if self._rng.random() < 0.8:
                flag = self._flag()
                self.flags.append(path)
            self.document = with_key(self.document, path, flag)

    def users(self, count: int) -> dict[str, Value]:
        return {"users": {f"u{number}": True for number in self._rng.sample(range(USER_COUNT), count)}}

    def switch(self) -> Value:
        """Return a patch that sets the switch of some flag."""
        return with_key({}, (*self._rng.choice(self.flags), "enabled"), self._rng.random() < 0.5)

    def routine_patch(self) -> Value:
        if self._rng.random() < 0.9:
            return self.switch()
        return {"segments": {self._rng.choice(self._segment_names[2:]): self.users(1)}}

    def _paths(self, count: int) -> Iterator[Path]:
        rng = self._rng
        groups: list[Path] = [("shop",)]
        for number in range(count // FLAGS_PER_GROUP):
            subgroups = rng.sample(WORDS, rng.choice((0, 0, 1, 2)))
            groups.append((f"{rng.choice(WORDS)}{number}", *subgroups))
        weights = [1 / rank for rank in range(1, len(groups) + 1)]
        for number, group in enumerate(rng.choices(groups, weights, k=count)):
            yield *group, f"{rng.choice(WORDS)}_{rng.choice(WORDS)}_{number}"

    def _flag(self) -> Value:
        rng = self._rng
        flag = {"enabled": rng.random() < 0.8, "enabled_for": self._audience(), "owner": rng.choice(WORDS)}
        if rng.random() < 0.4:
            flag["description"] = " ".join(rng.choices(WORDS, k=5))
        if rng.random() < 0.05:
            flag["split"] = {"a": 50, "b": 50}
        return flag

    def _audience(self) -> Value:
        rng = self._rng
        kind = rng.random()
        if kind < 0.25:
            return {"percent": rng.choice((0, 5, 25, 100))}
        if kind < 0.5:
            name = rng.choice(("staff", "staff", "beta", rng.choice(self._segment_names)))
            return {"segments": {name: True}, "percent": rng.choice((0, 10))}
        if kind < 0.65:
            return self.users(rng.randint(1, 6))
        rules = rng.sample(RULES, rng.randint(1, 2))
        return {"rules": {f"rule{number}": rule for number, rule in enumerate(rules)}}
