"""A cable with latency, for kernels without netem: passes frames between two new tap devices after a delay.

usage: delay_line.py DEVICE DEVICE SECONDS

It prints a line once the devices exist, and ends when its input closes.
"""

import fcntl
import os
import select
import struct
import sys
import time
from collections import deque
from contextlib import suppress
from dataclasses import dataclass

# From linux/if_tun.h.
TUNSETIFF = 0x400454CA
TUNSETOFFLOAD = 0x400454D0
IFF_TAP = 0x0002
IFF_NO_PI = 0x1000
IFF_VNET_HDR = 0x4000
TUN_F_CSUM = 0x01
TUN_F_TSO4 = 0x02

LARGEST_FRAME = 128 * 1024


@dataclass
class Frame:
    due: float
    destination: int
    content: bytes


def create_tap(name: str) -> int:
    descriptor = os.open("/dev/net/tun", os.O_RDWR)
    request = struct.pack("16sH22x", name.encode(), IFF_TAP | IFF_NO_PI | IFF_VNET_HDR)
    fcntl.ioctl(descriptor, TUNSETIFF, request)
    # With segmentation offload, a frame holds up to 64 KB, so Python keeps up with a transfer of weights.
    fcntl.ioctl(descriptor, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4)
    return descriptor


def deliver_due_frames(in_flight: deque[Frame]) -> float | None:
    """Returns the seconds until the next frame is due, if there is one."""
    while in_flight:
        remaining = in_flight[0].due - time.monotonic()
        if remaining > 0:
            return remaining
        frame = in_flight.popleft()
        # A device that is not up yet loses the frame.
        with suppress(OSError):
            os.write(frame.destination, frame.content)
    return None


def main() -> None:
    left = create_tap(sys.argv[1])
    right = create_tap(sys.argv[2])
    delay = float(sys.argv[3])
    print("ready", flush=True)

    other_end = {left: right, right: left}
    in_flight: deque[Frame] = deque()
    while True:
        timeout = deliver_due_frames(in_flight)
        readable, _, _ = select.select([left, right, sys.stdin.fileno()], [], [], timeout)
        for source in readable:
            if source not in other_end:
                return
            content = os.read(source, LARGEST_FRAME)
            in_flight.append(Frame(time.monotonic() + delay, other_end[source], content))


if __name__ == "__main__":
    main()
