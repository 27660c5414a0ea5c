import sys

sys.path.insert(0, "PACKAGE_PATH")  # The test fills this in.

import os
import signal

import weir

checkpoint = weir.checkpoint()
step = checkpoint.load(0)
while step < 3 and not weir.should_stop():
    step += 1
    weir.report(step, loss=6 / step)
    checkpoint.save(step)
    if step == 2:
        os.kill(os.getpid(), signal.SIGTERM)
weir.output(steps=step)
weir.output(names=["a"])
