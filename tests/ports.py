"""Ports for servers that start later, or more than once.

A shell script gets one with `python3 tests/ports.py $$ [OFFSET ...]`. It stays reserved until that process has ended.
"""

import os
import socket
import sys
import time
from contextlib import suppress

HELD = []


def hold_port(port):
    holder = socket.socket()
    holder.bind(("127.0.0.1", port))
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    HELD.append(holder)
    return holder.getsockname()[1]


def reserve_port(*offsets):
    """A port that the kernel gives to no other socket while this process lives, but on which a server can listen.

    The ports at these offsets from it are reserved too.
    """
    for _ in range(100):
        with suppress(OSError, OverflowError):
            port = hold_port(0)
            for offset in offsets:
                hold_port(port + offset)
            return port
    raise AssertionError("no port is free")


if __name__ == "__main__":
    owner, *offsets = map(int, sys.argv[1:])
    print(reserve_port(*offsets), flush=True)
    if os.fork() == 0:
        os.closerange(0, 3)
        with suppress(ProcessLookupError):
            while True:
                os.kill(owner, 0)
                time.sleep(1)
