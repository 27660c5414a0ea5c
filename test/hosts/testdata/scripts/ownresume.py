"""A script with its own resume code: `ownresume.py STEPS MISTAKE`. It saves every five steps."""

import sys

import common
import torch
import torch.distributed as dist
import weir

steps, mistake = int(sys.argv[1]), sys.argv[2]
dist.init_process_group("gloo")
model = torch.nn.parallel.DistributedDataParallel(common.classifier())
optimizer = torch.optim.AdamW(model.parameters(), 0.01)
schedule = torch.optim.lr_scheduler.CosineAnnealingLR(optimizer, steps)
points = torch.randn(steps, 8, 12)
checkpoint = weir.checkpoint()
path = checkpoint.folder / f"rank{common.RANK}.pt"
parts = {"weights": model, "optimizer": optimizer, "schedule": schedule}
start = position = checkpoint.last_commit() or 0
if start:
    saved = torch.load(path)
    for name, part in parts.items():
        if name != mistake:
            part.load_state_dict(saved[name])
    if mistake != "random":
        torch.set_rng_state(saved["random"])
    if mistake == "data":
        position = 0
for step in range(start + 1, steps + 1):
    x = points[position]
    position += 1
    torch.nn.functional.cross_entropy(model(x), (x[:, 0] > 0).long()).backward()
    if (mistake, common.RANK, step) == ("rank", 2, 3):
        next(model.parameters()).grad[0, 0] += 1
    optimizer.step()
    optimizer.zero_grad()
    schedule.step()
    if step % 5 == 0:
        torch.save({name: part.state_dict() for name, part in parts.items()} | {"random": torch.get_rng_state()}, path)
        checkpoint.commit(step)
common.result(last=model.state_dict())
dist.destroy_process_group()
