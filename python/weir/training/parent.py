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
from typing import TYPE_CHECKING, NoReturn

if TYPE_CHECKING:
    from weir._task import messages

LISTENER, AGENT = 3, 4
IDLE_SECONDS = 600.0
NICE = 5  # the same as the agent's other tasks
_PDEATHSIG, _DUMPABLE = 1, 4
_FS, _NEWNS, _NEWPID = 0x200, 0x20000, 0x20000000
_MAX_MESSAGE_BYTES, _MAX_DESCRIPTORS = 1 << 18, 4


@dataclass
class Child:
    """A forked process and the connection to its worker."""

    worker: socket.socket
    pid: int = 0


def main() -> None:
    """Serve workers until the idle timeout expires or the agent exits."""
    with contextlib.suppress(OSError):
        os.nice(NICE)
    libc, server_pid = ctypes.CDLL(None, use_errno=True), os.getpid()
    # Otherwise LLVM's OpenMP registers each child in /dev/shm under its PID. A child that is killed or leaves by _exit keeps
    # that file, and a later process with the same PID can abort on it.
    os.environ.setdefault("KMP_INIT_AT_FORK", "FALSE")
    with contextlib.suppress(ImportError):  # The child reports missing packages.
        import torch.onnx.utils  # noqa: F401

        import weir._task.probe
        import weir.training.module  # noqa: F401
    gc.collect()
    gc.freeze()  # Keep the garbage collector from touching pages that the children share copy-on-write.
    listener = socket.socket(fileno=LISTENER)
    poll = selectors.DefaultSelector()
    poll.register(listener, selectors.EVENT_READ)
    poll.register(AGENT, selectors.EVENT_READ)
    wakeup_read, wakeup_write = os.pipe()  # a self-pipe that becomes readable on SIGCHLD
    os.set_blocking(wakeup_write, False)
    signal.set_wakeup_fd(wakeup_write, warn_on_full_buffer=False)
    signal.signal(signal.SIGCHLD, lambda *_: None)
    poll.register(wakeup_read, selectors.EVENT_READ)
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
            elif key.fileobj == wakeup_read:
                os.read(wakeup_read, 4096)
                children = [child for child in children if not _reap(child, poll)]
            elif key.data in children:
                request, fds = _receive(key.data.worker)
                if request is None:  # The worker disconnected.
                    poll.unregister(key.data.worker)
                    if key.data.pid:
                        os.kill(key.data.pid, signal.SIGKILL)  # The PID cannot be reused before _reap collects it.
                    else:
                        key.data.worker.close()
                        children.remove(key.data)
                elif key.data.pid:
                    os.kill(key.data.pid, request["signal"])
                elif (pid := _fork(libc, request.get("sandbox"))) is None:  # The worker falls back to starting the process itself.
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
                    for fd in AGENT, wakeup_read, wakeup_write:
                        os.close(fd)
                    _confine(libc, request, server_pid)
                    _run_child(request, fds)
                else:
                    key.data.pid = pid
                    # The parent sets the process group, because its ID is not visible in the child's PID namespace.
                    # This works only for an agent's workers, which share this process's session.
                    with contextlib.suppress(OSError):
                        os.setpgid(pid, request["group"])
                    _send(key.data.worker, {"pid": pid})
                for fd in fds:
                    os.close(fd)


def _enter_namespace(libc: ctypes.CDLL, namespace: str, kind: int) -> None:
    with Path(namespace).open("rb") as file:
        if libc.setns(file.fileno(), kind):
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), namespace)


def _fork(libc: ctypes.CDLL, sandbox: int | None) -> int | None:
    """Fork into the PID namespace of the process `sandbox`, if there is one. Return None on failure."""
    pid = None
    with contextlib.suppress(OSError):  # The sandbox may have exited.
        if sandbox:
            _enter_namespace(libc, f"/proc/{sandbox}/ns/pid", _NEWPID)
        pid = os.fork()
    if sandbox and pid != 0:
        _enter_namespace(libc, "/proc/self/ns/pid", _NEWPID)
    return pid


def _confine(libc: ctypes.CDLL, request: messages.ForkRequest, parent: int) -> None:
    """Switch a new child to its run's mounts and user, and make it die with its parent. Exit on failure."""
    try:
        # getppid returns 0 in a sandbox, so the parent's PID is read from the host's /proc.
        with Path("/proc/self/stat").open("rb", buffering=0) as stat:
            if sandbox := request.get("sandbox"):
                libc.unshare(_FS)  # setns needs this if a library has started a thread since the fork.
                _enter_namespace(libc, f"/proc/{sandbox}/ns/mnt", _NEWNS)
            if user := request.get("user"):  # The run has a dedicated UID on this machine.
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


def _receive(worker: socket.socket) -> tuple[messages.ForkRequest | None, list[int]]:
    """Return a worker's message, or None if it disconnected, and the attached file descriptors."""
    try:
        message, fds, _, _ = socket.recv_fds(worker, _MAX_MESSAGE_BYTES, _MAX_DESCRIPTORS)
    except OSError:
        return None, []
    return (json.loads(message) if message else None), fds


def _reap(child: Child, poll: selectors.BaseSelector) -> bool:
    """Reap a child and send its exit status to the worker. Report whether the child had exited."""
    pid, status = os.waitpid(child.pid, os.WNOHANG) if child.pid else (0, 0)
    if not pid:
        return False
    code = os.waitstatus_to_exitcode(status)
    _send(child.worker, {"how": f"exit status {code}" if code >= 0 else f"signal: {signal.strsignal(-code) or -code}"})
    with contextlib.suppress(KeyError):  # The worker had already disconnected.
        poll.unregister(child.worker)
    child.worker.close()
    return True


def _send(worker: socket.socket, message: messages.ForkResponse) -> None:
    with contextlib.suppress(OSError):  # The worker may have disconnected.
        worker.send(json.dumps(message).encode())


def _run_child(request: messages.ForkRequest, fds: list[int]) -> NoReturn:
    """Run the training program that a worker requested in this process, then exit."""
    code = 1
    try:
        # The protocol uses descriptors 3 to 5, and output goes to 1 and 2. Move the received descriptors out of that
        # range first, so that dup2 does not overwrite any of them.
        requests, responses, memory, output = [_move_descriptor(fd) for fd in fds]
        for fd, target in (requests, 3), (responses, 4), (memory, 5), (output, 1), (output, 2):
            os.dup2(fd, target, inheritable=target < 3)
        for fd in requests, responses, memory, output:
            os.close(fd)
        os.environ.clear()
        os.environ.update(dict(variable.split("=", 1) for variable in request["environment"]))
        time.tzset()
        os.chdir(request["folder"])
        paths = [path for path in os.environ.get("PYTHONPATH", "").split(os.pathsep) if path]
        sys.path[:0] = ["", *(path for path in paths if path not in sys.path)]
        from weir.training import protocol

        protocol.main()
        code = 0
    except BaseException:
        traceback.print_exc()
    finally:
        with contextlib.suppress(BaseException):
            sys.stdout.flush()
            sys.stderr.flush()
        os._exit(code)


def _move_descriptor(fd: int) -> int:
    import fcntl

    moved = fcntl.fcntl(fd, fcntl.F_DUPFD_CLOEXEC, 16)
    os.close(fd)
    return moved


if __name__ == "__main__":
    main()
