"""Trains with DDP and loader workers. Its state is larger than the memory of Weir's own processes in a pod."""

import hashlib
import os
import time
from pathlib import Path

import torch
import torch.distributed as dist
import weir
from lab.records import Records

dist.init_process_group("gloo")
rank, start = dist.get_rank(), int(os.environ["TORCHELASTIC_RESTART_COUNT"]) + 1
torch.manual_seed(0)
model = torch.nn.parallel.DistributedDataParallel(
    torch.nn.Sequential(torch.nn.Linear(8, 64), torch.nn.Dropout(0.1), torch.nn.Linear(64, 1))
)
optimizer = torch.optim.AdamW(model.parameters())
history = torch.rand(75_000_000)
records = Records("data/scale.txt")
sampler = torch.utils.data.DistributedSampler(records)
loader = torch.utils.data.DataLoader(records, batch_size=4, sampler=sampler, num_workers=1, multiprocessing_context="fork")

checkpoint = weir.checkpoint()
for epoch in checkpoint.epochs(2):
    sampler.set_epoch(epoch)
    for i, (x, y) in checkpoint.batches(loader):
        loss = (model(x) - y).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        step = epoch * len(loader) + i + 1
        history[step] = loss.item()
        print(f"start {start} rank {rank} step {step} pid {os.getpid()} at {time.time():.0f}")
        time.sleep(float(os.environ["STEP_SECONDS"]))

Path("out").mkdir()
Path(f"out/history-rank{rank}.txt").write_text(hashlib.sha256(history.numpy()).hexdigest())
if rank == 0:
    torch.save(model.module.state_dict(), "out/model.pt")
dist.destroy_process_group()
