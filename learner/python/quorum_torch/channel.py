"""Messages to and from the learner: two little-endian u64 lengths, a JSON value and raw bytes."""

import json
import os
import socket
import struct
from typing import Any

LENGTHS = struct.Struct("<QQ")


class Channel:
    def __init__(self, descriptor: int) -> None:
        self._socket = socket.socket(fileno=os.dup(descriptor))

    @staticmethod
    def inherited() -> tuple["Channel", "Channel"]:
        """The sockets passed as stdin and stdout. From now on, whatever a library prints goes to stderr."""
        both = Channel(0), Channel(1)
        os.dup2(2, 1)
        return both

    def receive(self) -> tuple[Any, bytearray]:
        """Raises EOFError once the learner is gone."""
        head, data = LENGTHS.unpack(self._read(LENGTHS.size))
        return json.loads(self._read(head)), self._read(data)

    def send(self, value: object, data: bytes = b"") -> None:
        head = json.dumps(value, allow_nan=False).encode()
        self._socket.sendall(LENGTHS.pack(len(head), len(data)) + head + data)

    def _read(self, size: int) -> bytearray:
        data = bytearray(size)
        rest = memoryview(data)
        while rest:
            got = self._socket.recv_into(rest)
            if not got:
                raise EOFError
            rest = rest[got:]
        return data
