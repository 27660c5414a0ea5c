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
_POLL_SECONDS = 0.01

observers: list[Callable[[int], None]] = []
"""Functions that get the step of each commit before it is stored."""

has_asked_for_checkpoint = False
"""Whether the script has looked for a checkpoint of its own, which shows that it has code to resume."""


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
    global has_asked_for_checkpoint
    has_asked_for_checkpoint = True
    recorded = not enable() and (folder / STEP_FILE).exists()
    text = (folder / STEP_FILE).read_text() if recorded else os.environ.get("WEIR_COMMITTED_STEP")
    return int(text) if text else None


class Request:
    """A request to the agent, which deletes its file when it has finished. Without a path, there is no agent to wait for."""

    def __init__(self, path: Path | None, *, in_background: bool = False) -> None:
        self.in_background = in_background
        self._path = path
        self._sent_at = time.time()

    def is_pending(self) -> bool:
        """Report whether the agent has yet to finish."""
        return self._path is not None and self._path.exists()

    def problem(self) -> str:
        """Return the error after which the agent is trying again, or ""."""
        return _message(self._path.with_name("problem")) if self._path and self.is_pending() else ""

    def error(self) -> str:
        """Return why the agent has given up, or ""."""
        return _message(self._path.with_suffix(".error")) if self._path else ""

    def seconds(self) -> float:
        """Return how long a finished request took, however late that is asked."""
        return max(self._path.parent.stat().st_mtime - self._sent_at, 0) if self._path else 0

    def wait(self, slow_message: str) -> None:
        """Wait until the agent has finished, and raise RuntimeError if it has given up."""
        start, reported = time.monotonic(), False
        while self.is_pending():
            time.sleep(_POLL_SECONDS)
            if not reported and time.monotonic() - start > SLOW_COMMIT_SECONDS:
                reported = True
                print(f"weir: {slow_message}", flush=True)
        if error := self.error():
            raise RuntimeError(f"checkpoint: {error}")


_last_commit = Request(None)


def commit(folder: Path, step: int) -> None:
    """Commit a step, and wait until all ranks have and the checkpoint is stored."""
    size = rank_and_size()[1]
    request(folder, step).wait(f"still committing step {step}; the upload is slow, or not all {size} ranks have called commit")


def request(folder: Path, step: int, *, in_background: bool = False) -> Request:
    """Begin to commit a step. A commit in the background covers only Weir's own files."""
    global _last_commit
    for observer in observers:
        observer(step)
    rank, size = rank_and_size()
    directory = enable()
    if directory is None:
        if dist := _process_group():
            dist.barrier()
        _replace(folder / STEP_FILE, str(step), rank)
        return Request(None)
    await_background(through_failures=True)
    fields = {"step": step, "size": size, "local_size": int(os.environ.get("LOCAL_WORLD_SIZE", "1"))}
    (directory / f"{rank}.error").unlink(missing_ok=True)
    _replace(directory / str(rank), json.dumps(fields | {"background": True} if in_background else fields), rank)
    _last_commit = Request(directory / str(rank), in_background=in_background)
    return _last_commit


def await_background(*, through_failures: bool) -> None:
    """Wait for this rank's commit in the background, or else for a failure of the blob store."""
    while _last_commit.in_background and _last_commit.is_pending() and (through_failures or not _last_commit.problem()):
        time.sleep(_POLL_SECONDS)


def fetch_rank(rank: int) -> None:
    """Let the agent download a rank's share of Weir's own checkpoint. It cannot know which ranks a launcher starts."""
    if directory := enable():
        path = directory / f"fetch-{rank}"
        path.touch()
        Request(path).wait("still downloading the checkpoint")


def _message(path: Path) -> str:
    try:
        return str(json.loads(path.read_bytes()))
    except FileNotFoundError:
        return ""
    except ValueError:  # The agent is writing it, or the disk is full.
        return "see the log"


def _replace(path: Path, text: str, rank: int) -> None:
    temporary = path.with_name(f".{path.name}.{rank}")
    temporary.write_text(text)
    temporary.replace(path)
