"""The rollout suite: does a rollout end rightly, in the layouts that people use?

`histories.py` and `compatibility.py` have single histories as data, `combinations.py` generates more, and `ramps.py`
turns them into ramps. `selection.py` says which run by default. Each runs in a `World` of its own: three real members,
real programs under supervisors, and the real command. Every host and pod has its own address and hostname. It needs
root.

    make rollouts                              # the same scenarios in every run
    make rollouts ARGS="nine job"              # those with one of these words in their name
    make rollouts ARGS="--seed 7 --minutes 5"  # a search: random combinations, and the other ramps
"""
