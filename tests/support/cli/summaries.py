"""Tell the summary of a write from its warnings. In a pipe, both go to standard error."""

import re

_SUMMARY = re.compile(r"^(written( in cluster .*|, on .*)?|\S.* \(was .*\))\n(    .*\n)*", re.MULTILINE)


def without_summary(err: str) -> str:
    """Remove `written, on 3 of 3 nodes` and the changes below it, or `25 (was 50)`."""
    return _SUMMARY.sub("", err, count=1)
