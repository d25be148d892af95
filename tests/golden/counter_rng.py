"""The counter-based random numbers once more, from their definitions: ChaCha8 under keys derived with BLAKE3."""

import struct

import blake3

PURPOSES = {"train": 0, "eval_greedy": 1, "eval_sampled": 2, "eval_cool": 3}
MASK = 0xFFFFFFFF


def chacha8_block(key, counter):
    """The 16 words of one block; nonce 0."""

    def rotate(x, n):
        return ((x << n) | (x >> (32 - n))) & MASK

    start = [0x61707865, 0x3320646E, 0x79622D32, 0x6B206574, *struct.unpack("<8I", key)]
    start += [counter & MASK, counter >> 32, 0, 0]
    x = list(start)

    def quarter(a, b, c, d):
        for left, right, other, turn in ((a, b, d, 16), (c, d, b, 12), (a, b, d, 8), (c, d, b, 7)):
            x[left] = (x[left] + x[right]) & MASK
            x[other] = rotate(x[other] ^ x[left], turn)

    for _ in range(4):
        for i in range(4):
            quarter(i, 4 + i, 8 + i, 12 + i)
        for i in range(4):
            quarter(i, 4 + (i + 1) % 4, 8 + (i + 2) % 4, 12 + (i + 3) % 4)
    return [(a + b) & MASK for a, b in zip(x, start)]


class Stream:
    """Numbers addressed by counter."""

    def __init__(self, key):
        self.key, self.blocks = key, {}

    @classmethod
    def of_sample(cls, seed, purpose, step, prompt, sample, view):
        message = struct.pack("<QBQQII", seed, PURPOSES[purpose], step, prompt, sample, view)
        return cls(blake3.blake3(message, derive_key_context="quorum 2026 sample stream v1").digest())

    @classmethod
    def named(cls, name, numbers):
        name = name.encode()
        message = struct.pack("<Q", len(name)) + name + b"".join(struct.pack("<Q", n) for n in numbers)
        return cls(blake3.blake3(message, derive_key_context="quorum 2026 named stream v1").digest())

    def bits(self, counter):
        block, place = divmod(counter, 8)
        if block not in self.blocks:
            self.blocks[block] = chacha8_block(self.key, block)
        low, high = self.blocks[block][2 * place : 2 * place + 2]
        return low | high << 32

    def uniform(self, counter):
        return (self.bits(counter) >> 11) / (1 << 53)

    def below(self, n, counter):
        return self.bits(counter) * n >> 64

    def permutation(self, n):
        order = list(range(n))
        for i in range(n - 1, 0, -1):
            j = self.below(i + 1, i)
            order[i], order[j] = order[j], order[i]
        return order
