"""Sums seeded random numbers. With the argument "forgetful", its checkpoint lacks the random state."""

import os
import random
import sys
import time
from pathlib import Path

import weir

checkpoint, generator = weir.checkpoint(), random.Random(1)
state = {"total": 0.0, "random": generator.getstate()}
if os.environ["RANK"] == "0":  # No collective orders the ranks, so another could load what rank 0 has saved since.
    state = checkpoint.load(state)
if sys.argv[1] != "forgetful":
    generator.setstate(state["random"])
total = state["total"]
for step in range((checkpoint.last_commit() or 0) + 1, 13):
    total += generator.random()
    time.sleep(0.1)
    checkpoint.save({"total": total, "random": generator.getstate()})
    checkpoint.commit(step)
Path("total.txt").write_text(repr(total))
