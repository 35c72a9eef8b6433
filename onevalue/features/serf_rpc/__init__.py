"""The agent RPC of Serf (`--rpc`): `serf members` and other tools of Serf work with this node.

Begin with `server`; `commands` is what clients can ask, `sessions` and `log_monitor` what they can follow. The messages
are in `gossip/agent/rpc.py`.
"""
