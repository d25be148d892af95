"""Waits that have a deadline."""

import time
from collections.abc import Callable
from typing import TypeVar

# Seconds for whatever has no limit of its own. It only ends a test that hangs, so it is generous.
TIMEOUT = 240.0

Found = TypeVar("Found")


def wait_for(what: str, look: Callable[[], Found | None], seconds: float = TIMEOUT, pause: float = 0.05) -> Found:
    """Calls `look` until its result is true, and returns that result."""
    deadline = time.monotonic() + seconds
    while True:
        found = look()
        if found:
            return found
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {seconds:.0f} s for {what}")
        time.sleep(pause)
