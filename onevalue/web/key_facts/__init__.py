"""What a node knows about a key beyond its value: its owner, its last write, and whether it is ready to remove.

`onevalue flag` and the web UI both show these facts. Start with key_facts.py; flag_list.py lists them for the command.
"""
