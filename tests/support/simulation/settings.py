"""Settings for unit tests of simulated clusters."""

from dataclasses import replace

from onevalue.gossip.settings import LAN, LOCAL
from onevalue.simulation.cluster import Settings

SETTINGS = Settings(swim=replace(LOCAL, compression=False))

UNCOMPRESSED = replace(LAN, compression=False)
"""The default timing, for tests that are not about gossip. Compression takes much of a quiet cluster's time."""
