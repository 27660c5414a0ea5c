"""A private cluster for tests. It starts on first use and stops when this process exits for any reason."""

from __future__ import annotations

import atexit
import contextlib
import fcntl
import json
import os
import shutil
import subprocess
import sys
from collections import deque
from functools import cache
from typing import IO

from weir import frames
from weir.cluster import Cluster
from weir.errors import Unreachable


@cache
def cluster() -> Cluster:
    """Start the cluster with the local `weir` binary."""
    program = shutil.which("weir")
    if program is None:
        raise Unreachable(
            "weir: not found on PATH, but needed to run built-in operators locally; add it to PATH, or submit the workflow to a cluster"
        )
    directory = frames.temp_directory()
    lock = (directory / "lock").open("w")
    fcntl.flock(lock, fcntl.LOCK_EX)  # The cluster exits when the lock is released, which happens when this process exits.
    _locks.append(lock)
    environment = {
        **os.environ,
        "WEIR_CONTEXT": str(directory / "context.json"),
        "WEIR_WHILE_LOCKED": lock.name,
        "WEIR_PYTHON": sys.executable,  # Functions in loops get the packages of this interpreter.
    }
    command = [program, "dev", "--port", "0", "--serve-port", "0", "--dir", str(directory / "dev")]
    process = subprocess.Popen(
        command,
        env=environment,
        cwd=directory,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,  # Keep Ctrl-C from reaching the cluster.
    )
    assert process.stdout is not None
    output: deque[str] = deque(maxlen=20)
    for line in process.stdout:
        output.append(line)
        if line.startswith("cluster ready"):
            break
    else:
        raise Unreachable(f"{program}: failed to start a cluster:\n{''.join(output)}")
    _drain(process.stdout)
    atexit.register(_stop, process)
    config = json.loads((directory / "context.json").read_text("utf-8"))
    return Cluster(*config["addresses"], token=config["token"])


_locks: list[IO[str]] = []


def _stop(process: subprocess.Popen[str]) -> None:
    process.terminate()
    with contextlib.suppress(subprocess.TimeoutExpired):  # Releasing the lock stops it anyway.
        process.wait(20)


def _drain(output: IO[str]) -> None:
    """Discard the cluster's output, so that it never blocks on a full pipe."""
    import threading

    threading.Thread(target=lambda: deque(output, maxlen=0), daemon=True).start()
