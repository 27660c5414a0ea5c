"""The PyTorch module of weir bench network, and its reference: one rank of DistributedDataParallel over gloo.

python ddp.py RENDEZVOUS RANK RANKS UNITS BATCH WARM_UP WINDOWS STEPS BUCKET... trains once for each bucket size, in MB or "default".
"fp16" is the default size with the hook that sends 16 bits.
It prints a JSON list for each: the mean time of a step in milliseconds, in each of WINDOWS windows of STEPS steps.
"""

import json
import sys
import time

import torch
from torch.distributed.algorithms.ddp_comm_hooks.default_hooks import fp16_compress_hook

INPUTS, UNITS, LAYERS, CLASSES = 64, 700, 4, 2  # as in networkjob.go


class Net(torch.nn.Sequential):
    def __init__(self, inputs: int, outputs: int, units: int = UNITS) -> None:
        layers: list[torch.nn.Module] = []
        for width in [inputs] + [units] * (LAYERS - 1):
            layers += [torch.nn.Linear(width, units), torch.nn.ReLU()]
        super().__init__(*layers, torch.nn.Linear(units, outputs))


def step_times(bucket: str, units: int, batch: int, warm_up: int, windows: int, steps: int) -> list[float]:
    megabytes = int(bucket) if bucket.isdigit() else None
    net = torch.nn.parallel.DistributedDataParallel(Net(INPUTS, CLASSES, units), bucket_cap_mb=megabytes, gradient_as_bucket_view=True)
    if bucket == "fp16":
        net.register_comm_hook(None, fp16_compress_hook)
    optimizer = torch.optim.SGD(net.parameters(), 0.01, momentum=0.9, fused=True)
    records, labels = torch.randn(batch, INPUTS), torch.randint(CLASSES, (batch,))

    def window(count: int) -> float:
        began = time.perf_counter()
        for _ in range(count):
            optimizer.zero_grad()
            torch.nn.functional.cross_entropy(net(records), labels).backward()
            optimizer.step()
        return (time.perf_counter() - began) * 1000 / count

    window(warm_up)  # DDP rebuilds its buckets in the second step.
    return [window(steps) for _ in range(windows)]


def main(
    rendezvous: str, rank: int, ranks: int, units: int, batch: int, warm_up: int, windows: int, steps: int, buckets: list[str]
) -> None:
    torch.set_num_threads(1)
    torch.distributed.init_process_group("gloo", store=torch.distributed.FileStore(rendezvous, ranks), rank=rank, world_size=ranks)
    print(json.dumps([step_times(bucket, units, batch, warm_up, windows, steps) for bucket in buckets]))
    torch.distributed.barrier()
    torch.distributed.destroy_process_group()


if __name__ == "__main__":
    rank, ranks, units, batch, warm_up, windows, steps = map(int, sys.argv[2:9])
    main(sys.argv[1], rank, ranks, units, batch, warm_up, windows, steps, sys.argv[9:])
