"""Raise an error in Weir's code on one of two ranks. Both must finish without waiting for each other. It uses restarts.py."""

import multiprocessing
import os
import sys
import tempfile
from pathlib import Path
from unittest import mock

import restarts
from weir.reproducible import startup

ROOT = tempfile.TemporaryDirectory()
restarts.prepare(Path(ROOT.name))
startup.install()

import torch  # noqa: E402
import weir  # noqa: E402
from weir.reproducible import loops, ranks  # noqa: E402, F401

torch.set_num_threads(1)
torch.optim.SGD([torch.zeros(1)], 1)  # imports much of PyTorch, once for all starts
ranks._FIRST_WAIT_SECONDS = 3600  # A rank that waits for its peer fails the test.

# Before the first collective, before a vote, within one, and between the collectives of a save.
TARGETS = [
    "recovery.Recovery._note_process_group",
    "position.Position.mark",
    "interval.Interval.is_due",
    "storage.packed.PackedStorage._holdings",
]


def train(rank, root, target):
    restarts.prepare(root / str(rank))
    os.environ.update(WEIR_CHECKPOINTS=str(root / "checkpoints"), WEIR_COMMITS="", WEIR_CHECKPOINT_EVERY="2")
    os.environ["GLOO_SOCKET_IFNAME"] = "lo0" if sys.platform == "darwin" else "lo"
    os.chdir(root / str(rank) / "work")
    torch.distributed.init_process_group("gloo", f"file://{root}/store", rank=rank, world_size=2)
    if rank == 1:
        mock.patch(f"weir.reproducible.{target}", side_effect=LookupError("injected")).start()
    model = torch.nn.parallel.DistributedDataParallel(torch.nn.Linear(2, 2))
    optimizer = torch.optim.Adam(model.parameters())
    for _ in weir.checkpoint().steps(6):
        model(torch.ones(2)).sum().backward()
        optimizer.step()
    torch.distributed.barrier()


with ROOT:
    for target in TARGETS:
        root = Path(ROOT.name, target)
        processes = [multiprocessing.get_context("fork").Process(target=train, args=(rank, root, target)) for rank in (0, 1)]
        for process in processes:
            process.start()
        for process in processes:
            process.join(60)
            process.kill()
        assert [process.exitcode for process in processes] == [0, 0], target
        assert "injected" in restarts.warnings_in(root), target
