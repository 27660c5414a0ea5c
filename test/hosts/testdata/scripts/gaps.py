"""A loop of 15 steps with one habit that a restart must cope with: `gaps.py HABIT`."""

import datetime
import itertools
import os
import sys
import threading
import time

import common
import torch
import torch.distributed as dist
import weir

TIMEOUT_SECONDS = 15
habit = sys.argv[1]
is_first_start = os.environ["TORCHELASTIC_RESTART_COUNT"] == "0"
dist.init_process_group("gloo")
group = dist.new_group(timeout=datetime.timedelta(seconds=TIMEOUT_SECONDS)) if habit in ("hang", "evaluation") else None
model = torch.nn.parallel.DistributedDataParallel(common.classifier(), process_group=group)
optimizer = torch.optim.AdamW(model.parameters(), 0.01)
stream = itertools.cycle(torch.randn(7, 8, 12)) if habit == "prefetch" else None  # No checkpoint can hold it.
ahead = next(stream) if stream else torch.randn(8, 12)
for step in weir.checkpoint().steps(1, 16):
    x = ahead
    ahead = next(stream) if stream else torch.randn(8, 12)
    loss = model(x).square().mean()
    loss.backward()
    optimizer.step()
    optimizer.zero_grad()
    common.trace(x, loss)
    if (habit, step, common.RANK) == ("hang", 10, 1) and is_first_start:
        threading.Event().wait()
    if (habit, step, common.RANK) == ("evaluation", 15, 0):
        time.sleep(TIMEOUT_SECONDS + 5)
common.result(last=model.state_dict())
dist.destroy_process_group()
