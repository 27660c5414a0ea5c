"""Show the user and the agent's stall detection that a replay advances."""

from __future__ import annotations

import contextlib
import os
import sys
import time
from collections.abc import Iterator
from pathlib import Path

_SIGNAL_SECONDS = 0.5
_FIRST_LINE_SECONDS, _LINE_SECONDS = 5.0, 30.0


def replayed(count: int) -> Iterator[int]:
    """Yield the indices below `count`. Only a finished iteration is activity, so a loader that hangs still stalls."""
    signal_at = time.monotonic() + _SIGNAL_SECONDS
    line_at = time.monotonic() + _FIRST_LINE_SECONDS
    for index in range(count):
        yield index
        now = time.monotonic()
        if now >= signal_at:
            signal_at = now + _SIGNAL_SECONDS
            with contextlib.suppress(KeyError, OSError):  # The lines count as activity too.
                Path(os.environ["WEIR_METRICS"]).touch()
        if now >= line_at:
            line_at = now + _LINE_SECONDS
            sys.stdout.write(f"weir: reading the data up to the checkpoint: {index + 1} of {count} iterations\n")
            sys.stdout.flush()
