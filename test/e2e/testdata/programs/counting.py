import os
import signal

import weir

checkpoint = weir.checkpoint()
state = checkpoint.load({"step": 0, "sum": 0})
while state["step"] < 50:
    state["step"] += 1
    state["sum"] += state["step"]
    checkpoint.save(state)
    if os.environ["MARKS"] and state["step"] % 10 == 0:
        os.kill(os.getpid(), signal.SIGKILL)
weir.output(sum=state["sum"])
