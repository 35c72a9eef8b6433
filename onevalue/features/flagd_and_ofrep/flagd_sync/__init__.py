"""`--flagd`: stream the definitions of flags to flagd's providers over gRPC.

Start with protocol.py, which handles one connection without I/O. server.py owns the sockets and timers.
"""
