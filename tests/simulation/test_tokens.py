"""A short campaign of tokens. `make simulate` runs a long one with fresh seeds."""

from unittest.mock import patch

import pytest

from onevalue.features.tokens.ledger import REVOKED
from tests.simulation.tokens import play


@pytest.mark.parametrize("seed", range(5))
def test_no_revoked_token_returns(seed):
    """Regardless of partitions, crashes and lost disks."""
    _, violation, tokens, revocations = play(seed)
    assert (violation, bool(tokens), bool(revocations)) == (None, True, True)


def test_a_revived_token_would_be_found():
    """If a grant could replace its revocation."""
    with patch("onevalue.features.tokens.ledger._rank", lambda text: (text != REVOKED, text)):
        assert any("revoked token" in str(play(seed)[1]) for seed in range(20))
