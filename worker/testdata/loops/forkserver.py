"""Imports PyTorch once and forks a process for each script of a test, since an import takes seconds.

forkserver.py serve SOCKET runs the server until its standard input ends. forkserver.py run SOCKET MODULE ARGUMENT... calls MODULE.main
in a fork with the caller's environment, directory and descriptors. The fork ends when the caller does.
"""

import fcntl
import gc
import importlib
import json
import os
import select
import signal
import socket
import sys
import threading
import traceback


def serve(path: str) -> None:
    import torch

    torch.set_num_threads(1)
    torch.optim.SGD([torch.zeros(1)]).step()  # The first optimizer step triggers more imports.
    for module in "train", "checks", "devices", "routed", "sharing", "habits", "averages":
        importlib.import_module(module)
    gc.freeze()
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(path)
        listener.listen()
        print("ready", flush=True)
        while sys.stdin not in select.select([listener, sys.stdin], [], [])[0]:
            with listener.accept()[0] as connection:
                if os.fork() == 0:
                    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
                    execute(connection)


def execute(connection: socket.socket) -> None:
    message, received, _, _ = socket.recv_fds(connection, 1 << 16, 5)
    control, *descriptors = (fcntl.fcntl(each, fcntl.F_DUPFD, 100) for each in (connection.fileno(), *received))
    for each in received:
        os.close(each)
    for number, each in enumerate(descriptors, 1):
        os.dup2(each, number)
        os.close(each)
    os.setpgid(0, 0)
    threading.Thread(target=end_with_caller, args=(control,), daemon=True).start()
    (module, *arguments), environment, directory = json.loads(message)
    os.chdir(directory)
    os.environ.update(environment)
    code = 0
    try:
        sys.modules[module].main(*arguments)
    except SystemExit:
        pass
    except BaseException:
        traceback.print_exc()
        code = 1
    try:
        os.write(control, bytes([code]))
    finally:
        os._exit(code)


def end_with_caller(control: int) -> None:
    """End the process group, as an agent does. A loader's worker would otherwise keep multiprocessing's fork server alive."""
    os.read(control, 1)
    os.killpg(0, signal.SIGTERM)
    os._exit(1)


def run(path: str, *arguments: str) -> None:
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(path)
        descriptors = [1, 2, 3, 4, 5] if "WEIR_RANK" in os.environ else [1, 2]
        socket.send_fds(connection, [json.dumps([arguments, dict(os.environ), os.path.realpath(os.curdir)]).encode()], descriptors)
        sys.exit((connection.recv(1) or b"\1")[0])


if __name__ == "__main__":
    {"serve": serve, "run": run}[sys.argv[1]](*sys.argv[2:])
