"""The fault schedule and the result of the scripts in this directory, which train 12 steps and save every fourth."""

import hashlib
import os
import signal

import weir

STEPS, SAVE_EVERY = 12, 4
RANK = int(os.environ["RANK"])
START = int(os.environ["TORCHELASTIC_RESTART_COUNT"])
# For each start: when a rank is killed, and which one. Rank 0 is the one that writes most files.
SCHEDULE = [("step", 3, 1), ("save", 8, 0), ("step", 9, 2)] if os.environ["FAULTS"] == "true" else []


def at(point, step):
    if len(SCHEDULE) > START and SCHEDULE[START] == (point, step, RANK):
        os.kill(os.getpid(), signal.SIGKILL)


def begin(step):
    """Check that this start resumes from the last complete save."""
    assert step == [0, 0, 4, 8][START], f"start {START} resumes from step {step}"


def finish(tensors):
    digest = hashlib.sha256()
    for tensor in tensors:
        digest.update(tensor.detach().numpy().tobytes())
    weir.output(digest=digest.hexdigest(), starts=START + 1)
