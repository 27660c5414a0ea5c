"""Sums seeded random numbers. In the mode "forgetful", it does not restore the random state.

A drill injects its faults from outside, some time after a checkpoint. The run with faults therefore keeps committing
until they have arrived: it waits for the kill halfway through the sum, and in the mode "complete" for the stop at its end.
"""

import os
import random
import signal
import sys
import time
from pathlib import Path

import weir

TERMS, MAX_STEPS = 12, 1000
mode, marks = sys.argv[1], Path(sys.argv[2])
run = marks / os.environ["WEIR_RUN_ID"]
run.mkdir(exist_ok=True)
has_faults = len(list(marks.iterdir())) == 2  # The first and the third run of a drill are undisturbed.

checkpoint, generator = weir.checkpoint(), random.Random(1)
committed, is_first_rank = checkpoint.last_commit() or 0, os.environ["RANK"] == "0"
awaits_kill, awaits_stop = has_faults and not committed, has_faults and mode == "complete"
if committed:
    signal.signal(signal.SIGCONT, lambda *_: (run / "continued").touch())

state = {"terms": 0, "total": 0.0, "random": generator.getstate()}
if is_first_rank:  # No collective orders the ranks, so another could load what rank 0 has saved since.
    state = checkpoint.load(state)
if mode != "forgetful":
    generator.setstate(state["random"])
terms, total = state["terms"], state["total"]
for step in range(committed + 1, MAX_STEPS):
    if terms < (TERMS // 2 if awaits_kill else TERMS):
        terms, total = terms + 1, total + generator.random()
    time.sleep(0.1)
    checkpoint.save({"terms": terms, "total": total, "random": generator.getstate()})
    last = run / f"last-{step}"  # Rank 0 creates it before the commit, so all ranks end at the same step.
    if is_first_rank and terms == TERMS and (not awaits_stop or (run / "continued").exists()):
        last.touch()
    checkpoint.commit(step)
    if last.exists():
        break
else:
    sys.exit("a fault did not arrive")
if is_first_rank:
    Path("total.txt").write_text(repr(total))
