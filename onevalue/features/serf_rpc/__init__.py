"""Serf's agent RPC (`--rpc`), which lets `serf members` and other Serf tools work with this node.

`server` handles connections, `commands` implements the requests, and `sessions` and `log_monitor` the streams. The wire
format is in `gossip/agent/rpc.py`.
"""
