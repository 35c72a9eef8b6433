"""Settings for unit tests of simulated clusters."""

from dataclasses import replace

from onevalue.gossip.settings import LOCAL
from onevalue.simulation.cluster import Settings

SETTINGS = Settings(swim=replace(LOCAL, compression=False))
