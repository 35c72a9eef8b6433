"""Settings with and without Lifeguard, which two sections compare."""

from dataclasses import replace

from onevalue.gossip.settings import LAN
from onevalue.simulation.cluster import Settings

BARE = replace(LAN, awareness_max_multiplier=1, suspicion_max_timeout_mult=1)
"""Disables two of Lifeguard's three components: local health awareness and dynamic suspicion timeouts."""

MODES = (True, False)
"""With Lifeguard, and without."""


def settings(*, lifeguard: bool) -> Settings:
    return Settings(with_journal=False, swim=LAN if lifeguard else BARE)
