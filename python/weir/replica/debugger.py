"""Run one step of a custom loop in the debugger."""

from __future__ import annotations

import mmap
import os

import numpy as np

from weir import debugging, messages
from weir.gang import ClusterGang
from weir.optimizers import Values


class DebuggedGang(ClusterGang):
    """A replica that joins a snapshot instead of a worker, and so resumes as it would after a failure."""

    def _connect(self) -> int:
        debugging.debug_exceptions()
        return os.open(debugging.path("memory"), os.O_RDWR | os.O_CREAT, 0o600)

    def allocate(self, size: int) -> Values:
        os.ftruncate(self._memory, 2 * (4 * size + mmap.PAGESIZE))  # The values and the gradient each start a page.
        return super().allocate(size)

    def extend(self, steps: int) -> None:
        """Do nothing, because no worker counts the steps."""

    def begin_step(self) -> None:
        debugging.stop_in_loop()

    def step(self, records: float, loss: float, control: messages.Control | None = None) -> None:
        print(f"weir: replica {self.rank} has computed step {self.version + 1}; the update needs the parameter servers, so the script ends")
        debugging.leave(0)

    def _call(self, request: messages.JoinRequest | messages.StepRequest | messages.RestoreRequest) -> messages.LoopResponse:
        """Respond to the request to join, which is the only one."""
        stored = np.memmap(debugging.path("snapshot/parameters"), np.float32, "r")
        if stored.size != self.writes.size:
            raise SystemExit(
                f"the script has {self.writes.size} values of parameters and state here, but had {stored.size} on the cluster; "
                "use the same packages and inputs"
            )
        self.writes[:] = stored
        return {"version": debugging.requested().step - 1}
