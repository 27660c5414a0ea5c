"""Find a stage that reads what another has stored, which it cannot do from another process.

The stages compute two small batches together, and then each computes them alone, from the state that the constructor has left.
Only results are compared, so stages may share a cache that each of them can fill.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import torch

from weir.training.boundary import Boundary
from weir.training.snapshot import Snapshot
from weir.training.stages import Stage

# Runs a stage for the batch with the given number. The input is the previous stage's outputs, or None for the first
# stage.
Run = Callable[[Stage, Boundary | None, int], Boundary]

BATCHES = 2
_MAX_NAMES = 3


def find_reader(stages: Sequence[Stage], run: Run, snapshot: Snapshot) -> str:
    """Describe a stage whose results depend on what others have stored, or return "". It leaves the state as in the snapshot."""
    try:
        together = _run_together(stages, run)
        if together is None:  # The check of the module explains the error.
            return ""
        stored = snapshot.changes()
        # The snapshot may miss some state. When the stages run in reverse order, that state still holds what the earlier
        # stages stored for the last batch.
        for stage in reversed(stages):
            if stored:
                snapshot.restore()
            if _agrees_alone(stage, run, together):
                continue
            own = snapshot.changes()
            snapshot.restore()
            again = _run_together(stages, run)
            if again is None or not all(_agree(a, b) for pair in zip(together, again, strict=True) for a, b in zip(*pair, strict=True)):
                return ""  # The results vary for another reason.
            names = [name for name in stored if name not in own] or stored
            reader = f"{stage.name}, or the loss function," if stage is stages[-1] else stage.name
            place = f" (probably {' or '.join(names[:_MAX_NAMES])})" if names else ""
            return f"{reader} reads a value that another stage has stored{place}"
        return ""
    finally:
        snapshot.restore()


def _run_together(stages: Sequence[Stage], run: Run) -> list[list[Boundary]] | None:
    """Return the outputs by batch and stage, or None if a stage fails."""
    results: list[list[Boundary]] = []
    try:
        for batch in range(BATCHES):
            outputs: list[Boundary] = []
            for stage in stages:
                outputs.append(run(stage, outputs[-1] if outputs else None, batch))
            results.append(outputs)
    except Exception:
        return None
    return results


def _agrees_alone(stage: Stage, run: Run, together: list[list[Boundary]]) -> bool:
    try:
        alone = [run(stage, outputs[stage.index - 1] if stage.index else None, batch) for batch, outputs in enumerate(together)]
    except Exception:  # The value is missing, or has the shape of another batch.
        return False
    return all(_agree(own, outputs[stage.index]) for own, outputs in zip(alone, together, strict=True))


def _agree(a: Boundary, b: Boundary) -> bool:
    return repr(a.structure) == repr(b.structure) and all(map(_are_close, a.tensors, b.tensors))  # repr equates NaNs.


def _are_close(a: Any, b: Any) -> bool:
    """Allow for rounding, because a cache may have been computed for another size."""
    if a.shape != b.shape or a.dtype != b.dtype:
        return False
    if not a.is_floating_point() or not a.numel():
        return bool(torch.equal(a, b))
    a, b = a.detach(), b.detach()
    tolerance = max(1e-5, 2 * torch.finfo(a.dtype).eps)
    scale = float(a.nan_to_num(0, 0, 0).abs().max())
    return bool(torch.allclose(a, b, rtol=0, atol=tolerance * scale, equal_nan=True))
