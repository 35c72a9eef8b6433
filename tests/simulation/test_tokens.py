"""A short campaign of tokens. `make search` runs a long one with fresh seeds."""

from itertools import count
from unittest.mock import patch

import pytest

from tests.simulation.tokens import simulate


@pytest.mark.parametrize("seed", range(5))
def test_no_revoked_token_returns(seed):
    _, violation, tokens, revocations = simulate(seed)
    assert (violation, bool(tokens), bool(revocations)) == (None, True, True)


def test_the_checker_detects_a_revived_token():
    """If the entry that arrives last won, so that a grant could replace its revocation."""
    with patch("onevalue.features.tokens.ledger._rank", side_effect=count()):
        assert any("revoked token" in str(simulate(seed)[1]) for seed in range(20))
