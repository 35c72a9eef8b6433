"""What no node can know. `make reference` puts these into docs/operations/delivery.md."""

from tests.faults.outcomes import Blind

USE_GAUGE = "Export the [staleness gauge](monitoring.md#onevalueprogramstale)"

NEVER_CONNECTED = Blind(
    "a program that has never reached a node, as with a bad certificate or no DNS",
    USE_GAUGE + ". Or look for it in `onevalue status --all` after a deployment",
)
UNSELECTED = Blind(
    "a program that receives only its selector's flags, and evaluates another flag",
    "Compare the selector with the code. For our Node.js provider, `onevalue flag KEY` reports it",
)
CUT_OFF_TAB = Blind(
    "a browser's tab that cannot poll",
    "Probe your site's `/ofrep/` from outside, and monitor the expiry of the proxy's certificate",
)

WITHOUT_FAULT = (
    Blind(
        "a program whose stream was closed, and that cannot reconnect. It is listed as disconnected for 5 minutes",
        USE_GAUGE + ", or alert on the provider's stale and error events",
    ),
    Blind("a program that reads a file, OFREP or Redis", "Monitor its own errors"),
    Blind("flagd's providers behind an HTTP/2 proxy, which sends the receipts itself", "Use a TCP proxy"),
    Blind(
        "a program that has been missing for 15 minutes, unless a node keeps refusing it",
        "Act on the alarm or the warning before then",
    ),
    Blind(
        "a refused program that does not retry within a minute, or 2 minutes at flagd's port",
        "Run `watch --exec` under a supervisor, because it exits when it is refused",
    ),
)
"""The table has no row for these, since they need another kind of reader, or more than a minute."""
