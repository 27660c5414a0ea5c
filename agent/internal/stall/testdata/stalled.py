import ctypes
import os
import signal
import sys

import sitecustomize

assert sitecustomize.mine


# Each function signals that it is ready and then blocks on the same line, so that its stack does not depend on timing.
def stopped():
    print(flush=True); os.kill(os.getpid(), signal.SIGSTOP); signal.pause()  # noqa: E702  # fmt: skip


def native():
    mutex = ctypes.create_string_buffer(64)
    libc = ctypes.PyDLL(None)
    libc.pthread_mutex_lock(mutex)
    print(flush=True); libc.pthread_mutex_lock(mutex)  # noqa: E702  # fmt: skip


globals()[sys.argv[1]]()
