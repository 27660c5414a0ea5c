"""The command's side of an explicit checkpoint commit. docs/guides/distributed-scripts.md describes the protocol."""

from __future__ import annotations

import json
import os
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

STEP_FILE = ".committed-step"  # records the last commit outside a workflow
SLOW_COMMIT_SECONDS = 60

observers: list[Callable[[int], None]] = []
"""Functions that get the step of each commit before it is stored."""


def _process_group() -> Any:
    """Return torch.distributed if the script has initialized it, without importing it."""
    dist = sys.modules.get("torch.distributed")
    return dist if dist and dist.is_available() and dist.is_initialized() else None


def rank_and_size() -> tuple[int, int]:
    """Return this process's rank and the number of ranks."""
    if dist := _process_group():  # Some launchers, such as Lightning's, do not set RANK.
        return dist.get_rank(), dist.get_world_size()
    return int(os.environ.get("RANK", "0")), int(os.environ.get("WORLD_SIZE", "1"))


def enable() -> Path | None:
    """Turn off checkpoints without a commit, and return the directory for requests, or None outside a workflow."""
    if directory := os.environ.get("WEIR_COMMITS"):
        Path(directory, "explicit").touch()
        return Path(directory)
    # In a debugging shell, WEIR_COMMITS is empty.
    if directory is None and os.environ.get("WEIR_CHECKPOINTS") and os.environ.get("WEIR_RUN_ID"):
        raise RuntimeError("checkpoint: commits need a shared directory; add 'checkpoints: shared' to the step's settings")
    return None


def last_step(folder: Path) -> int | None:
    """Return the step of the commit that this start resumes from."""
    recorded = not enable() and (folder / STEP_FILE).exists()
    text = (folder / STEP_FILE).read_text() if recorded else os.environ.get("WEIR_COMMITTED_STEP")
    return int(text) if text else None


def commit(folder: Path, step: int) -> None:
    """Commit a step, and wait until all ranks have and the checkpoint is stored."""
    for observer in observers:
        observer(step)
    rank, size = rank_and_size()
    directory = enable()
    if directory is None:
        if dist := _process_group():
            dist.barrier()
        _replace(folder / STEP_FILE, str(step), rank)
        return
    request, error = directory / str(rank), directory / f"{rank}.error"
    error.unlink(missing_ok=True)
    _replace(request, json.dumps({"step": step, "size": size, "local_size": int(os.environ.get("LOCAL_WORLD_SIZE", "1"))}), rank)
    start, reported = time.monotonic(), False
    while request.exists():
        time.sleep(0.01)
        if not reported and time.monotonic() - start > SLOW_COMMIT_SECONDS:
            reported = True
            print(f"weir: still committing step {step}; the upload is slow, or not all {size} ranks have called commit", flush=True)
    if error.exists():
        raise RuntimeError(f"checkpoint: {json.loads(error.read_text('utf-8'))}")


def _replace(path: Path, text: str, rank: int) -> None:
    temporary = path.with_name(f".{path.name}.{rank}")
    temporary.write_text(text)
    temporary.replace(path)
