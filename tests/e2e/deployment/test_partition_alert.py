"""The alert about differing member counts tells a partition from a rolling restart."""

from pathlib import Path

import pytest

from tests.lab.alert_rules import check_alerts

PAGE = '{alertname="OneValueNodesSeeDifferentMembers", severity="page"}'


@pytest.mark.parametrize(
    ("start_times", "failed", "alerts"),
    [
        pytest.param("0+60x6", 0, [], id="rolling restart"),
        pytest.param("0+60x6", 1, [PAGE], id="partition during restarts"),
        pytest.param("0x6", 0, [PAGE], id="nodes that never met"),
    ],
)
def test_differing_counts_page_unless_restarts_explain_them(tmp_path: Path, start_times, failed, alerts) -> None:
    series = {
        'onevalue_members{job="a", instance="n1", status="alive"}': "3x6",
        'onevalue_members{job="a", instance="n2", status="alive"}': "2x6",
        'onevalue_members{job="a", instance="n2", status="failed"}': f"{failed}x6",
        'onevalue_members_lost{job="a", instance="n2"}': "0x6",
        'process_start_time_seconds{job="a", instance="n1"}': start_times,
    }
    check_alerts(tmp_path, series, alerts)
