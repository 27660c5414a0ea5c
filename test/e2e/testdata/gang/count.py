"""Sums seeded random numbers. With the argument "forgetful", its checkpoint lacks the random state."""

import random
import sys
import time
from pathlib import Path

import weir

checkpoint, generator = weir.checkpoint(), random.Random(1)
state = checkpoint.load({"step": 0, "total": 0.0, "random": generator.getstate()})
if sys.argv[1] != "forgetful":
    generator.setstate(state["random"])
total = state["total"]
for step in range(state["step"] + 1, 13):
    total += generator.random()
    time.sleep(0.1)
    checkpoint.save({"step": step, "total": total, "random": generator.getstate()})
    checkpoint.commit(step)
Path("total.txt").write_text(repr(total))
