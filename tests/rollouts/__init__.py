"""The rollout suite: does a rollout end rightly, in the layouts that people use?

`histories.py` and `compatibility.py` have single histories as data, and `combinations.py` generates more. Each runs as
a rollout and as a ramp (`ramps.py`), in a `World` of its own: three real members, real programs under supervisors, and
the real command. Every host and pod has its own address and hostname. It needs root.

    make rollouts                  # all histories, and enough combinations to cover every pair of choices
    make rollouts ARGS=--quick     # what CI runs
    make rollouts ARGS="nine job"  # the scenarios with one of these words in their name
    make rollouts ARGS=ramp        # only the ramps
"""
