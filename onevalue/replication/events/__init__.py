"""Spread each write as a gossip event, also called a rumour.

Start with rumours.py, which sends the events, and payloads.py, which encodes them. replication/dissemination.py decides
what a node does with them.
"""
