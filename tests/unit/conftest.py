"""Keep unit tests away from sockets and real clocks."""

from collections.abc import Iterator

import pytest

from tests.support.environment.isolation import isolated


@pytest.fixture(autouse=True)
def _isolated() -> Iterator[None]:
    with isolated() as violations:
        yield
    assert not violations, f"move this test to tests/integration: it {violations[0]}"
