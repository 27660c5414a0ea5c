"""Enter pdb for 'weir run debug --at'. agent/breakpoint.go is the other side, and worker/snapshot.go stores the snapshot.

The files in $WEIR_DEBUGGER:

    breakpoint.json          the Breakpoint
    stopped                  created when the process has reached it
    quit                     created when the user has left the debugger
    snapshot/parameters      the flat vector of a module or a custom loop, after the previous step
    snapshot/describe.json   the request that builds a module
    snapshot/base            the module's frozen tensors; may be empty
    snapshot/batch-R.json    the gradient request of replica R, if it has records
    snapshot/batch-R         the memory to which that request refers
"""

from __future__ import annotations

import functools
import json
import multiprocessing
import os
import pdb
import sys
import traceback
from dataclasses import dataclass
from pathlib import Path
from types import FrameType, TracebackType
from typing import Any, NoReturn

# The packages that lie between Weir's hooks and the user's loop or model.
_LIBRARIES = {"accelerate", "lightning", "lightning_fabric", "pytorch_lightning", "torch", "tqdm", "weir", *sys.stdlib_module_names}
# The methods through which a batch enters a model.
_ENTRY_POINTS = {"forward", "prepare", "training_step"}


@dataclass(frozen=True)
class Breakpoint:
    """The training step, counted from 1, before which a rank stops."""

    step: int
    rank: int


def path(name: str) -> Path:
    """Return the path of a file in $WEIR_DEBUGGER."""
    return Path(os.environ["WEIR_DEBUGGER"], name)


@functools.cache
def requested() -> Breakpoint:
    """Return the breakpoint that the user has asked for."""
    return Breakpoint(**json.loads(path("breakpoint.json").read_bytes()))


def stop_in_loop() -> None:
    """Stop at the next line of the calling loop. The code that loads its batch runs first."""
    sys.settrace(lambda *_: None)  # Without a global trace function, Python ignores those of frames.
    for frame in _user_frames(sys._getframe()):
        frame.f_trace = _stop_at_line


def stop_in_model() -> None:
    """Stop where the next batch enters a model."""
    sys.settrace(_stop_at_entry)


def debug_exceptions() -> None:
    """Enter the debugger where an uncaught exception was raised."""

    def examine(_kind: type[BaseException], error: BaseException, trace: TracebackType | None) -> None:
        sys.settrace(None)
        traceback.print_exception(error)
        if not isinstance(error, Exception):  # The user has pressed Ctrl-C.
            return
        print("weir: stopped where the exception was raised", flush=True)
        debugger = _Debugger(exit_code=1)
        debugger.reset()
        debugger.interaction(None, trace)

    sys.excepthook = examine


def end_with_debugger() -> None:
    """Make another rank exit quietly when it loses its connection to a debugger that has quit. torchrun would report a failure."""

    def report(_kind: type[BaseException], error: BaseException, _trace: TracebackType | None) -> None:
        if path("quit").exists():
            leave(0)
        traceback.print_exception(error)

    sys.excepthook = report


def leave(exit_code: int) -> NoReturn:
    """End the process at once. Its cleanup code could wait for other ranks, or catch an exception and continue to train."""
    for child in multiprocessing.active_children():  # such as the workers of a data loader
        child.terminate()
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(exit_code)


class _Debugger(pdb.Pdb):
    """A debugger that ends the process on 'quit', and at the end of its input."""

    def __init__(self, exit_code: int) -> None:
        if multiprocessing.parent_process():  # multiprocessing replaces the sys.stdin of a rank that it starts.
            sys.stdin = _standard_input()
        super().__init__()
        self._exit_code = exit_code

    def set_quit(self) -> None:
        path("quit").touch()
        leave(self._exit_code)


@functools.cache
def _standard_input() -> Any:
    return os.fdopen(0, closefd=False)


def _module_of(frame: FrameType) -> str:
    spec = frame.f_globals.get("__spec__")  # It has the real name of a module that runs as __main__.
    return str(spec.name if spec else frame.f_globals.get("__name__"))


def _is_library(frame: FrameType) -> bool:
    return _module_of(frame).partition(".")[0] in _LIBRARIES


def _user_frames(innermost: FrameType) -> list[FrameType]:
    return [frame for frame, _ in traceback.walk_stack(innermost) if not _is_library(frame)]


def _stop_at_entry(frame: FrameType, _event: str, _argument: object) -> Any:
    if frame.f_code.co_name not in _ENTRY_POINTS:
        return None
    if not _is_library(frame):
        return _stop_at_line
    if not _module_of(frame).startswith("torch.nn.modules."):  # a wrapper, such as DistributedDataParallel
        return None
    # One of PyTorch's own layers is about to compute, so the line that calls it is the last chance.
    if callers := _user_frames(frame):
        _stop(callers[0])
        return None
    return _stop_at_line


def _stop_at_line(frame: FrameType, event: str, _argument: object) -> Any:
    return _stop(frame) if event == "line" else _stop_at_line


def _stop(frame: FrameType) -> Any:
    """Prompt at the current line of a frame, and return the frame's new trace function."""
    path("stopped").touch()
    print(f"weir: rank {requested().rank} stopped before step {requested().step}", flush=True)
    debugger = _Debugger(exit_code=0)
    debugger.set_trace(frame)
    return debugger.trace_dispatch(frame, "line", None)  # set_trace alone would stop only after this line.
