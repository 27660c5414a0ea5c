"""Follows the protocol of a reproducible script without PyTorch. Its argument selects what goes wrong in a restore."""

import json
import os
import sys
from pathlib import Path

from weir._task import commits

STEPS, SAVE_EVERY = 12, 5

mistake = sys.argv[1]
rank, size = commits.rank_and_size()
directory = Path(os.environ["WEIR_JOURNAL"])
checkpoints = Path(os.environ["WEIR_CHECKPOINTS"])
plan = json.loads((directory / "plan.json").read_text())
journal = directory / f"{rank}.journal"


def append(path, line):
    with Path(path).open("a") as file:
        file.write(json.dumps(line) + "\n")


kill_step = plan.get("kills", {}).get("running")
if "DIE_AT" in os.environ and os.environ["TORCHELASTIC_RESTART_COUNT"] == "0":  # An injected fault would turn off the step cache.
    kill_step = int(os.environ["DIE_AT"])

saved = commits.last_step(checkpoints) or 0
weights = saved
if saved:
    audit = {"step": saved, "seconds": 1.5, "lost": [], "obstacle": ""}
    if mistake == "crashes" and not plan.get("cautious"):
        sys.exit("bad file descriptor")
    if mistake == "raises":
        if rank == size - 1:
            append(journal, {"restore": {**audit, "lost": ["saver"]}})
        sys.exit("the restore has failed")
    if mistake == "loses":
        audit["lost"] = ["saver.best"]
    if mistake in ("loses", "differs"):
        weights += 100
    append(journal, {"restore": audit})

for step in range(saved + 1, STEPS + 1):
    append(journal, {"step": step, "before": str(weights), "weights": str(weights + 1), "platform": "test"})
    weights += 1
    if rank == 0:
        append(os.environ["WEIR_METRICS"], {"step": step, "wrong" if weights != step else "right": weights})
    if step == kill_step:
        os.kill(os.getpid(), 9)
    if step % SAVE_EVERY == 0:
        (checkpoints / ".weir").mkdir(exist_ok=True)
        (checkpoints / ".weir" / f"step-{step}").write_text("saved")
        commits.commit(checkpoints, step)

append(os.environ["WEIR_OUTPUTS"], {"weights": weights, "numbering": plan.get("numbering", 1)})
