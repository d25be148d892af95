"""Finds the lines that Quorum prints for the user to copy."""

import re
from dataclasses import dataclass

SECRET = re.compile(r"quorum_(?:learner|worker|viewer)_[0-9a-f_]+")


@dataclass(frozen=True)
class JoinLines:
    """A coordinator's output or its join file. A command that trains nothing has no line for a learner."""

    text: str

    @property
    def learner(self) -> str:
        return find_line(self.text, r"QUORUM_SECRET=\S+ learner ")

    @property
    def worker(self) -> str:
        return find_line(self.text, r"QUORUM_SECRET=\S+ rollout-worker ")

    @property
    def dashboard(self) -> str:
        return find_line(self.text, r"https://\S+\?token=")

    @property
    def prometheus(self) -> str:
        return find_line(self.text, r"curl .* && prometheus ")


def find_line(text: str, beginning: str) -> str:
    """The first line whose beginning matches a regular expression."""
    found = re.search(rf"^{beginning}.*$", text, re.MULTILINE)
    assert found, f"no line begins with {beginning!r}:\n{text}"
    return found[0]


def find_secret(line: str) -> str:
    found = SECRET.search(line)
    assert found, f"no secret in {line!r}"
    return found[0]
