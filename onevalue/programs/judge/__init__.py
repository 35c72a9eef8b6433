"""Judge a change by the runs of one application, and choose its canaries (docs/internals/judge.md).

A change passes only if the application is as alive as before. But programs also exit in deployments, when workers are
recycled and when a fleet shrinks. So one exit only delays a stage, and the rules compare the canaries with the other
replicas and with the application's own past.

    history.py      the facts that the rules share
    exemptions.py   which applications are not judged
    scripts.py      which of their entry points
    old_crashes.py  which of their replicas
    harm.py         when to roll back
    proof.py        when a stage has passed
    canaries.py     which replicas get the change next
    verdict.py      the order of these rules

`python -m tests.simulation.judge` measures how often the rules are wrong.
"""
