import os
import signal
import time
from pathlib import Path

import numpy as np
import weir


def first(mark):
    """Reports whether this is the first call with this mark, in any process."""
    try:
        (Path(os.environ["MARKS"]) / mark).touch(exist_ok=False)
    except FileExistsError:
        return False
    return True


store = weir.kv()
store.init("weights", np.zeros(4))
store.set_optimizer("adam", learning_rate=0.05)
target = np.array([1, -1, 0.5, 0])
for step in store.steps(300):
    if os.environ["MARKS"] and store.rank == 1:
        if step == 50 and first("script"):
            os.kill(os.getpid(), signal.SIGKILL)
        if step == 100 and first("worker"):
            os.kill(os.getppid(), signal.SIGKILL)
        if step == 150 and first("server"):
            while not (Path(os.environ["MARKS"]) / "killed").exists():
                time.sleep(0.01)
    x = np.random.default_rng(step * store.num_workers + store.rank).normal(size=(32, 4))
    store.push("weights", x.T @ (x @ (store.pull("weights") - target)) / 32)
if store.rank == 0:
    weir.output(error=np.abs(store.pull("weights") - target).max())
