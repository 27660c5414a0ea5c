"""The files in $WEIR_JOURNAL, through which a script and its agent communicate. agent/internal/script is the other side."""

from __future__ import annotations

import contextlib
import functools
import json
import os
import re
import signal
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TextIO, TypedDict

from weir._task import commits

VARIABLE = "WEIR_JOURNAL"
_POLL_SECONDS = 0.02
_NOTICE_DELAY_SECONDS = 2
_MAX_PATHS, _MAX_PATH_LENGTH = 5, 100  # The agent skips long lines.
# In a pod, the work directory is also the home directory, where tools keep their settings and credentials.
_CACHE = re.compile(
    r"__pycache__|\.(\w+_)?cache|\.weir.*|\.(git|venv|local|config|nv|triton|cupy|deepspeed|keras|huggingface|aws|azure|ssh|kube|docker)"
)


class StepRange(TypedDict):
    first: int
    last: int


class RateScale(TypedDict):
    after: int
    factor: float


class Plan(TypedDict, total=False):
    """What the agent specifies for all ranks of one start."""

    seed: int
    node: str
    directory: str  # the work directory, which differs between ranks and starts
    locate: bool  # Earlier starts may have left a journal, so the first step may not be step 1.
    skip_steps: list[StepRange]
    rate_scales: list[RateScale]
    revised_after: int  # the step of a fork's checkpoint that other code has saved
    accepts_changes: bool  # The new code may train differently from there on.
    kills: dict[str, int]  # the step from which an injected fault kills the process, by injection point
    strict: bool  # All ranks have edition 9: lost state stops the script, hidden directories are saved, and the best model counts.
    unrestorable: bool  # The script has started over, because it could not continue from its checkpoint.
    outputs: list[str]  # the paths and patterns of the files that the command outputs
    numbering: int  # With 2, get_state_dict's update is no step, and a DeepSpeed update is one.
    secrets: list[str]  # the names of environment variables
    cautious: bool  # Earlier restarts from this checkpoint have failed, so ordinary objects are not restored.
    shares_signals: bool  # The SIGTERM that stops the agent also reaches the script and its children.
    storage_bytes: int  # the ephemeral storage of the pod, which Kubernetes enforces by eviction
    local: bool  # The script runs under 'weir run debug', where no agent responds.
    debug_at: int  # the step before which one rank enters the debugger


def _path(name: str) -> Path:
    return Path(os.environ[VARIABLE], name)


@functools.cache
def plan() -> Plan:
    """Return the plan of this start."""
    content: Plan = json.loads(_path("plan.json").read_bytes())
    return content


def directory() -> Path:
    """Return the directory in which the command was started."""
    return Path(plan()["directory"]).resolve()


nondeterminism: set[str] = set()
"""The known reasons for which the script may not repeat its bits, as clauses. With one, a differing replay does not stop it."""


@functools.cache
def warn(text: str) -> None:
    """Add a warning to the run, once."""
    if plan().get("local"):
        log(f"warning: {text}")
        return
    with contextlib.suppress(OSError), _path("warnings").open("a", encoding="utf-8") as file:  # The disk may be full.
        file.write(json.dumps(text) + "\n")


def record_parameters(parameters: Mapping[str, tuple[object, bool]]) -> None:
    """Add hyperparameters to the run. Each has its value, and whether that is the default of a library."""
    entries = ({"name": name, "value": value, "default": is_default} for name, (value, is_default) in parameters.items())
    lines = "".join(json.dumps(entry, ensure_ascii=False, separators=(",", ":")) + "\n" for entry in entries)
    with contextlib.suppress(OSError), _path("parameters").open("ab", buffering=0) as file:  # The disk may be full.
        file.write(lines.encode(errors="replace"))


def abridged(paths: Sequence[str]) -> list[str]:
    """Return as much of a list of paths as fits in a message."""
    half = _MAX_PATH_LENGTH // 2
    shown = [path if len(path) <= _MAX_PATH_LENGTH else f"{path[:half]}…{path[-half:]}" for path in paths[:_MAX_PATHS]]
    return shown if len(paths) <= _MAX_PATHS else [*shown, f"{len(paths) - _MAX_PATHS} more"]


def report_exception(fingerprint: bytes) -> None:
    """Identify the exception that has ended the command. The first process wins, because its launcher fails after it."""
    with contextlib.suppress(OSError), _path("exception").open("xb") as file:
        file.write(fingerprint)


def open_journal(rank: int) -> TextIO | None:
    """Create the journal of a rank, or return None if another process has it."""
    try:
        return _path(f"{rank}.journal").open("x", encoding="utf-8")
    except FileExistsError:
        return None


def locate(journal: TextIO, rank: int, entry: Mapping[str, object]) -> int:
    """Return the number of the step that begins with the fingerprints in `entry`."""
    journal.write(json.dumps({**entry, "step": 0}) + "\n")
    journal.flush()
    response = _path(f"{rank}.step")
    while not response.exists():
        time.sleep(_POLL_SECONDS)
    return int(response.read_text("utf-8"))


def reserve_storage(rank: int, nbytes: int) -> int:
    """Record the size of a rank's next save, and return the total of this command's ranks. The last caller sees all sizes."""
    _replace(f"{rank}.share", nbytes)
    return sum(int(path.read_text()) for path in _path(".").glob("*.share"))


def accept_notice(accepts: bool) -> None:
    """Ask the agent for a notice in place of SIGTERM, which would also end the workers of a data loader."""
    if accepts:
        _path("accepts-notice").touch()
    else:
        _path("accepts-notice").unlink(missing_ok=True)


@functools.lru_cache(maxsize=1)
def request_grace(seconds: int, *, is_saving: bool = False) -> None:
    """Say how much longer than the default grace period the script needs, from now or from a later notice."""
    _replace("grace", {"seconds": seconds, "saving": is_saving})


@functools.lru_cache(maxsize=1)
def announce_total(step: int) -> None:
    """Report the step with which the running loop will probably end."""
    _replace("total", step)


def _replace(name: str, value: object) -> None:
    with contextlib.suppress(OSError):  # The disk is full.
        temporary = _path(f".{name}-{os.getpid()}")
        temporary.write_text(json.dumps(value))
        temporary.replace(_path(name))


def has_notice() -> bool:
    """Report whether the agent has asked this process to stop."""
    return _path("notice").exists()


def notice_follows() -> bool:
    """Report whether the agent responds with a notice to a signal that this process has just received."""
    deadline = time.monotonic() + _NOTICE_DELAY_SECONDS
    while _path("accepts-notice").exists() and time.monotonic() < deadline:
        if has_notice():
            return True
        time.sleep(_POLL_SECONDS)
    return False


def await_notice() -> None:
    """Wait until the agent asks this process to stop."""
    while not has_notice():
        time.sleep(_POLL_SECONDS)


def inject_fault(point: str, step: int) -> None:
    """Kill this process if 'weir submit --fault' has asked for that."""
    if step >= plan().get("kills", {}).get(point, step + 1):
        commits.await_background(through_failures=False)  # The effect of the fault must not depend on the speed of an upload.
        log(f"injected fault: killed while {point}, after step {step}")
        os.kill(os.getpid(), signal.SIGKILL)


def log(text: str) -> None:
    """Write a line without `print`, which distributed scripts often replace on all ranks but the first."""
    sys.stdout.write(f"weir: {text}\n")
    sys.stdout.flush()


def is_cache(directory: str) -> bool:
    """Report whether the name of a directory shows that it belongs to a tool, and has no results of the script."""
    if not plan().get("strict"):
        return directory.startswith(".") or directory == "__pycache__"
    return _CACHE.fullmatch(directory) is not None
