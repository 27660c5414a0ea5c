"""Lets a script survive the SIGTERM that Slurm sends to every process of a job, so that it can save on the notice that follows."""

from __future__ import annotations

import os
import signal
import threading
from types import FrameType

from weir.reproducible import agent


class _Handler:
    """Passes SIGTERM on to the handler that it has replaced, unless the agent is stopping too."""

    def __init__(self) -> None:
        self._pid = os.getpid()
        self._replaced = signal.getsignal(signal.SIGTERM)

    def __call__(self, number: int, frame: FrameType | None) -> None:
        if os.getpid() == self._pid and agent.notice_follows():
            return
        if callable(self._replaced):
            self._replaced(number, frame)
        elif self._replaced != signal.SIG_IGN:
            signal.signal(number, signal.SIG_DFL)
            signal.raise_signal(number)


def shield_script() -> None:
    """Protect this process. Call it when a loop begins, because frameworks install their handlers until then."""
    is_installed = isinstance(signal.getsignal(signal.SIGTERM), _Handler)
    if agent.plan().get("shares_signals") and not is_installed and threading.current_thread() is threading.main_thread():
        signal.signal(signal.SIGTERM, _Handler())


def shield_loader_workers() -> None:
    """Protect the workers of data loaders, each of which installs PyTorch's handlers when it starts."""
    if not agent.plan().get("shares_signals"):
        return
    from torch.utils.data._utils import signal_handling  # The caller has checked that this version has it.

    name = "_set_worker_signal_handlers"
    install_handlers = getattr(signal_handling, name)

    def install() -> None:
        install_handlers()
        signal.signal(signal.SIGTERM, _stop_worker)

    setattr(signal_handling, name, install)


def _stop_worker(number: int, frame: FrameType | None) -> None:
    if not agent.notice_follows():
        os._exit(0)  # A loader ends its workers with this signal, and reports any other exit as an error.
