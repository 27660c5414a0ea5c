"""Tell the errors that another start may avoid from those that it would repeat."""

from __future__ import annotations

import hashlib
import re
import sys
import traceback
from collections.abc import Iterator
from pathlib import Path

from weir.reproducible import agent

_TRANSIENT_CLASSES = (
    *("builtins.EOFError", "builtins.MemoryError", "builtins.OSError", "_queue.Empty", "subprocess.", "concurrent.futures."),
    *("torch.AcceleratorError", "torch.OutOfMemoryError", "torch.cuda.", "torch.distributed.", "weir.reproducible.ranks."),
    *("aiohttp.", "botocore.", "google.api_core.", "grpc.", "http.", "httpcore.", "httpx.", "pyarrow.", "requests.", "urllib3."),
)
# PyTorch raises RuntimeError for most of these, and a launcher or a loader quotes the error of its child.
_TRANSIENT_TEXT = re.compile(
    r"(cuda|hip|gpu)[ _](error|failure|driver|runtime)|nccl|cudnn_status|cublas_status|gloo|connection|socket|timed out|timeout"
    r"|out of memory|enough memory|shared memory|memoryerror|allocate|no space|errno|oserror|\bi/o\b|pytorchstream|unexpected pos"
    r"|worker \(pid|terminated with (signal|exit)",
    re.IGNORECASE,
)
_ADDRESS = re.compile(r"0x[0-9a-f]+")


class UnsavableState(Exception):
    """The state of some rank cannot be saved, now or later, for a reason that the user can change. A save raises it on all ranks."""


class RestoreError(RuntimeError):
    """The script cannot continue from its checkpoint."""

    def __init__(self, problem: str) -> None:
        super().__init__(f"checkpoint: {problem}")


def is_transient(error: BaseException) -> bool:
    """Report whether an error or one of its causes is one of I/O, the network, memory or a GPU."""
    for each in _chain(error):
        names = (f"{base.__module__}.{base.__qualname__}" for base in type(each).__mro__)
        is_lookup = isinstance(each, (AttributeError, LookupError, NameError))  # Their texts quote the script's names.
        if any(name.startswith(_TRANSIENT_CLASSES) for name in names) or (not is_lookup and _TRANSIENT_TEXT.search(str(each))):
            return True
    return False


def uncaught_exception() -> BaseException | None:
    """Return the exception that has ended the script. Call it at exit."""
    error: BaseException | None = getattr(sys, "last_value", None)  # Scripts replace sys.excepthook.
    if error is None or error.__traceback__ is None:
        return None
    # pytest and interactive consoles also set last_value, for exceptions that they have caught.
    outermost_module = error.__traceback__.tb_frame.f_globals.get("__name__")
    return error if outermost_module in ("__main__", "runpy") else None


def record(error: BaseException) -> None:
    """Pass the agent a fingerprint of the exception that has ended the script, unless another start may avoid it."""
    if isinstance(error, Exception) and not isinstance(error, RestoreError) and not is_transient(error):
        places = [(Path(frame.filename).name, frame.lineno) for frame in traceback.extract_tb(error.__traceback__)]
        text = _ADDRESS.sub("", str(error)).replace(agent.plan()["directory"], "")
        agent.report_exception(hashlib.sha256(repr((type(error).__name__, text, places)).encode()).digest()[:8])


def _chain(error: BaseException | None) -> Iterator[BaseException]:
    seen = set()
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        yield error
        error = error.__cause__ or error.__context__
