"""A fork server that preloads PyTorch, so that training processes start in milliseconds instead of seconds.

The agent starts it on a worker's first request, with a listening socket and a pipe that closes when the agent exits. A
worker sends the environment and file descriptors for a new process, and receives its PID and later its exit status. The
process is killed when the connection closes.
"""

from __future__ import annotations

import contextlib
import ctypes
import gc
import json
import os
import selectors
import signal
import socket
import sys
import time
import traceback
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NoReturn

LISTENER, AGENT = 3, 4
IDLE_SECONDS = 600.0
NICE = 5  # the same as the agent's other tasks
_PDEATHSIG, _DUMPABLE = 1, 4
_FS, _NEWNS, _NEWPID = 0x200, 0x20000, 0x20000000
_MOST_BYTES, _FILES = 1 << 18, 4


@dataclass
class Child:
    """A forked process and the connection to its worker."""

    worker: socket.socket
    pid: int = 0


def main() -> None:
    """Serve workers until the idle timeout expires or the agent exits."""
    with contextlib.suppress(OSError):
        os.nice(NICE)
    libc, me = ctypes.CDLL(None, use_errno=True), os.getpid()
    with contextlib.suppress(ImportError):  # The child reports missing packages.
        import torch.onnx._internal.torchscript_exporter.utils  # noqa: F401

        import weir.training.module  # noqa: F401
    gc.collect()
    gc.freeze()  # Keep the garbage collector from touching pages that the children share copy-on-write.
    listener = socket.socket(fileno=LISTENER)
    poll = selectors.DefaultSelector()
    poll.register(listener, selectors.EVENT_READ)
    poll.register(AGENT, selectors.EVENT_READ)
    ends, bell = os.pipe()  # a self-pipe that becomes readable on SIGCHLD
    os.set_blocking(bell, False)
    signal.set_wakeup_fd(bell, warn_on_full_buffer=False)
    signal.signal(signal.SIGCHLD, lambda *_: None)
    poll.register(ends, selectors.EVENT_READ)
    children: list[Child] = []
    while True:
        ready = poll.select(None if children else IDLE_SECONDS)
        if not ready and not children:
            return
        for key, _ in ready:
            if key.fileobj == AGENT:
                return  # The children die with this process.
            if key.fileobj is listener:
                with contextlib.suppress(BlockingIOError):
                    child = Child(listener.accept()[0])
                    children.append(child)
                    poll.register(child.worker, selectors.EVENT_READ, child)
            elif key.fileobj == ends:
                os.read(ends, 4096)
                children = [child for child in children if not _bury(child, poll)]
            elif key.data in children:
                order, files = _receive(key.data.worker)
                if order is None:  # The worker disconnected.
                    poll.unregister(key.data.worker)
                    if key.data.pid:
                        os.kill(key.data.pid, signal.SIGKILL)  # The PID cannot be reused before _reap collects it.
                    else:
                        key.data.worker.close()
                        children.remove(key.data)
                elif key.data.pid:
                    os.kill(key.data.pid, order["signal"])
                elif (pid := _fork(libc, order.get("sandbox"))) is None:  # The worker falls back to starting the process itself.
                    poll.unregister(key.data.worker)
                    key.data.worker.close()
                    children.remove(key.data)
                elif not pid:
                    signal.set_wakeup_fd(-1)
                    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
                    poll.close()
                    listener.close()
                    for other in children:
                        other.worker.close()
                    for file in AGENT, ends, bell:
                        os.close(file)
                    _confine(libc, order, me)
                    _become(order, files)
                else:
                    key.data.pid = pid
                    # The parent sets the process group, because its ID is not visible in the child's PID namespace.
                    # This works only for an agent's workers, which share this process's session.
                    with contextlib.suppress(OSError):
                        os.setpgid(pid, order["group"])
                    _tell(key.data.worker, {"pid": pid})
                for file in files:
                    os.close(file)


def _enter(libc: ctypes.CDLL, namespace: str, kind: int) -> None:
    with Path(namespace).open("rb") as file:
        if libc.setns(file.fileno(), kind):
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), namespace)


def _fork(libc: ctypes.CDLL, sandbox: int | None) -> int | None:
    """Fork into the PID namespace of the process `sandbox`, if there is one. Return None on failure."""
    pid = None
    with contextlib.suppress(OSError):  # The sandbox may have exited.
        if sandbox:
            _enter(libc, f"/proc/{sandbox}/ns/pid", _NEWPID)
        pid = os.fork()
    if sandbox and pid != 0:
        _enter(libc, "/proc/self/ns/pid", _NEWPID)
    return pid


def _confine(libc: ctypes.CDLL, order: dict[str, Any], parent: int) -> None:
    """Switch a new child to its run's mounts and user, and make it die with its parent. Exit on failure."""
    try:
        # getppid returns 0 in a sandbox, so the parent's PID is read from the host's /proc.
        with Path("/proc/self/stat").open("rb", buffering=0) as stat:
            if sandbox := order.get("sandbox"):
                libc.unshare(_FS)  # setns needs this if a library has started a thread since the fork.
                _enter(libc, f"/proc/{sandbox}/ns/mnt", _NEWNS)
            if user := order.get("user"):  # The run has a dedicated UID on this machine.
                os.setgroups([])
                os.setgid(user)
                os.setuid(user)
                libc.prctl(_DUMPABLE, 1)  # setuid clears this flag, which access to /proc/self needs.
            libc.prctl(_PDEATHSIG, signal.SIGKILL)
            if int(stat.read().rpartition(b")")[2].split()[1]) == parent:
                return
    except OSError:
        traceback.print_exc()
    os._exit(1)  # If the parent died, the worker starts a new process with the same descriptors.


def _receive(worker: socket.socket) -> tuple[dict[str, Any] | None, list[int]]:
    """Return a worker's message, or None if it disconnected, and the attached file descriptors."""
    try:
        message, files, _, _ = socket.recv_fds(worker, _MOST_BYTES, _FILES)
    except OSError:
        return None, []
    return (json.loads(message) if message else None), files


def _bury(child: Child, poll: selectors.BaseSelector) -> bool:
    """Reap a child and send its exit status to the worker. Report whether the child had exited."""
    pid, status = os.waitpid(child.pid, os.WNOHANG) if child.pid else (0, 0)
    if not pid:
        return False
    code = os.waitstatus_to_exitcode(status)
    _tell(child.worker, {"how": f"exit status {code}" if code >= 0 else f"signal: {signal.strsignal(-code) or -code}"})
    with contextlib.suppress(KeyError):  # The worker had already disconnected.
        poll.unregister(child.worker)
    child.worker.close()
    return True


def _tell(worker: socket.socket, message: dict[str, Any]) -> None:
    with contextlib.suppress(OSError):  # The worker may have disconnected.
        worker.send(json.dumps(message).encode())


def _become(order: dict[str, Any], files: list[int]) -> NoReturn:
    """Run the training program that a worker requested in this process, then exit."""
    code = 1
    try:
        # The protocol uses descriptors 3 to 5, and output goes to 1 and 2. Move the received descriptors out of that
        # range first, so that dup2 does not overwrite any of them.
        requests, answers, memory, output = [_move(file) for file in files]
        for file, to in (requests, 3), (answers, 4), (memory, 5), (output, 1), (output, 2):
            os.dup2(file, to, inheritable=to < 3)
        for file in requests, answers, memory, output:
            os.close(file)
        os.environ.clear()
        os.environ.update(dict(variable.split("=", 1) for variable in order["environment"]))
        time.tzset()
        os.chdir(order["folder"])
        paths = [path for path in os.environ.get("PYTHONPATH", "").split(os.pathsep) if path]
        sys.path[:0] = ["", *(path for path in paths if path not in sys.path)]
        from weir.training import lines

        lines.main()
        code = 0
    except BaseException:
        traceback.print_exc()
    finally:
        with contextlib.suppress(BaseException):
            sys.stdout.flush()
            sys.stderr.flush()
        os._exit(code)


def _move(file: int) -> int:
    import fcntl

    moved = fcntl.fcntl(file, fcntl.F_DUPFD_CLOEXEC, 16)
    os.close(file)
    return moved


if __name__ == "__main__":
    main()
