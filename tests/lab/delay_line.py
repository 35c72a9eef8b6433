"""Return each packet of a TUN interface to the kernel after a delay: `python delay_line.py INTERFACE SECONDS`.

`Network` runs this on its router. It does the job of netem, which the kernels of many virtual machines lack.
"""

import fcntl
import os
import select
import struct
import sys
import time
from collections import deque

_TUNSETIFF = 0x400454CA
_IFF_TUN = 0x0001
_IFF_NO_PI = 0x1000
_PACKET_SIZE_MAX = 65536


def relay(interface: str, delay_s: float) -> None:
    tunnel = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(tunnel, _TUNSETIFF, struct.pack("16sH22x", interface.encode(), _IFF_TUN | _IFF_NO_PI))
    os.write(sys.stdout.fileno(), b"ready\n")
    in_transit: deque[tuple[float, bytes]] = deque()  # each packet, after the time when it is due
    while True:
        wait_s = max(0.0, in_transit[0][0] - time.monotonic()) if in_transit else None
        readable, _, _ = select.select([tunnel], [], [], wait_s)  # poll and epoll would round up to a millisecond
        if readable:
            in_transit.append((time.monotonic() + delay_s, os.read(tunnel, _PACKET_SIZE_MAX)))
        while in_transit and in_transit[0][0] <= time.monotonic():
            _, packet = in_transit.popleft()
            os.write(tunnel, packet)


if __name__ == "__main__":
    relay(sys.argv[1], float(sys.argv[2]))
