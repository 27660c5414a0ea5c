"""Follow a checkpoint that the agents are storing. Its files must not change meanwhile."""

from __future__ import annotations

import time

from weir._task import commits
from weir.reproducible import agent
from weir.reproducible.ranks import Ranks

_MIN_POLL_SECONDS, _MAX_POLL_SECONDS = 0.01, 0.2


class Upload:
    """Its methods are collectives, and its attributes are equal on all ranks, except for the times of `request`.

    Attributes:
        has_ended: Whether the checkpoint is stored or refused.
        refusal: Why the agents cannot store any checkpoint of this script, or "".
    """

    def __init__(self, ranks: Ranks, request: commits.Request) -> None:
        self.request = request
        self.has_ended = False
        self.refusal = ""
        self._ranks = ranks
        self._is_failing = False

    def poll(self) -> None:
        """Update the attributes."""
        is_pending, problem, error = self.request.is_pending(), self.request.problem(), self.request.error()
        is_pending, is_failing, is_refused = self._ranks.any(is_pending, bool(problem), bool(error))
        if is_failing and not self._is_failing:
            problem = max(self._ranks.gather(problem))
            agent.warn(f"a checkpoint cannot be stored, so a restart may repeat more steps until the blob store works again: {problem}")
            self._is_failing = True
        if is_refused:
            self.refusal = max(self._ranks.gather(error))
        self.has_ended = is_refused or not is_pending

    def wait(self, *, through_failures: bool) -> None:
        """Wait for the end, or else for a failure of the blob store."""
        start = time.monotonic()
        while not self.has_ended and (through_failures or not self._is_failing):
            time.sleep(min(max((time.monotonic() - start) / 10, _MIN_POLL_SECONDS), _MAX_POLL_SECONDS))
            self.poll()
