"""Which applications check which flags (docs/reference/flags.md).

records.py    the facts about one application, and how they merge
table.py      all applications, with bounds and expiry
messages.py   the JSON of reports and of records
readers.py    the readers that do not report
sharing.py    the exchange between nodes
saving.py     the file
lookup.py     who checks a flag, under any of its names
responses.py  the JSON of all that a node knows
outdated_programs.py  who cannot evaluate a change
notes.py      what a change or a flag's view says about that
"""
