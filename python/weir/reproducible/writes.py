"""Watch where a loop writes files, and from which threads."""

from __future__ import annotations

import contextlib
import os
import sys
import tempfile
import threading
import time
import traceback
from pathlib import Path
from typing import Any

import torch

from weir.reproducible import agent, guard
from weir.reproducible.introspection import module_of

_WAIT_SECONDS, _POLL_SECONDS = 30, 0.01
_MAX_OUTSIDE_PATHS = 1000


class Writes:
    """The files that the process opens for writing from now on, through Python or `torch.save`."""

    def __init__(self) -> None:
        self._inside = f"{agent.directory()}/"
        self._checkpoints = f"{os.environ['WEIR_CHECKPOINTS']}/"
        own = [value for name, value in os.environ.items() if name.startswith("WEIR_") and value.startswith("/") and len(value) > 1]
        self._harmless = ("/dev/", "/proc/", "/sys/", f"{tempfile.gettempdir()}/", *own)
        self._outside: set[str] = set()
        self._last_files: dict[int, str] = {}  # by the identifier of a thread
        self._earlier_threads = set(threading.enumerate())
        self._endless_threads: set[threading.Thread] = set()
        sys.addaudithook(self._observe)
        guard.call_before(torch, "save", self._observe_save, guard.CHECKPOINTS)

    def obstacle(self) -> str:
        """Return why starting over would be unsafe, or ""."""
        if any(not path.name.startswith(".") for path in Path(self._checkpoints).glob("*")):
            return "it resumes by its own code"
        path = next(filter(os.path.lexists, sorted(self._outside)), None)
        return f"it writes {path}, outside its work directory" if path else ""

    def settle(self) -> list[str]:
        """Wait for background writes, and return the files of those that have not finished. No thread times out twice."""
        deadline = time.monotonic() + _WAIT_SECONDS
        num_idle_polls = 0
        while (threads := self._writers() - self._endless_threads) and num_idle_polls < 2:  # A woken thread needs a moment to run.
            time.sleep(_POLL_SECONDS)
            busy = set(filter(_is_busy, threads))
            num_idle_polls = 0 if busy else num_idle_polls + 1
            if time.monotonic() > deadline:
                self._endless_threads |= busy
        unfinished = (self._last_files.get(thread.ident or 0) for thread in self._endless_threads if _is_busy(thread))
        return sorted(path.removeprefix(self._inside) for path in unfinished if path)

    def _writers(self) -> set[threading.Thread]:
        """Return the other threads that have written an output file, or that may have been started to do so."""

        def may_write(thread: threading.Thread) -> bool:
            is_task = not thread.daemon and thread not in self._earlier_threads
            return is_task or thread.ident in self._last_files or module_of(type(thread)).startswith("tensorboard")

        return set(filter(may_write, threading.enumerate())) - {threading.current_thread(), threading.main_thread()}

    def _observe(self, event: str, arguments: tuple[Any, ...]) -> None:
        if event in ("open", "os.rename"):
            with guard.Contained(guard.CHECKPOINTS):
                if event == "os.rename" or arguments[2] & (os.O_WRONLY | os.O_RDWR):
                    self._note(arguments[0 if event == "open" else 1])

    def _observe_save(self, *arguments: Any, **keywords: Any) -> None:
        self._note(arguments[1] if len(arguments) > 1 else keywords.get("f"))

    def _note(self, file: Any) -> None:
        with contextlib.suppress(Exception):  # It is a descriptor or a file object.
            path = os.path.realpath(os.fsdecode(file))
            if "/__pycache__/" in path:
                return
            if path.startswith(self._inside):
                if not path.startswith(f"{self._inside}wandb/"):
                    self._last_files[threading.get_ident()] = path
            elif not path.startswith(self._harmless) and "/." not in path and len(self._outside) < _MAX_OUTSIDE_PATHS:
                self._outside.add(path)


def _is_busy(thread: threading.Thread) -> bool:
    """Report whether a thread is alive, and is not waiting for work or for a consumer."""
    frame = sys._current_frames().get(thread.ident or 0)
    if frame is None or not thread.is_alive():
        return False
    calls = [(each.f_globals.get("__name__"), each.f_code.co_name) for each, _ in traceback.walk_stack(frame)]
    if calls[0] in (("concurrent.futures.thread", "_worker"), ("selectors", "select")):
        return False
    is_waiting = calls[0] == ("threading", "wait")
    return not is_waiting or calls[1][0] == "concurrent.futures._base"
