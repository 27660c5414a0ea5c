"""The script of 'weir drill gpus' whose one process has state that only a GPU can hold. It outputs what it could not run."""

import contextlib
import hashlib
import time
from collections.abc import Callable
from importlib.util import find_spec

import torch
import weir
from gang import PAUSE_SECONDS, STEPS
from torch import nn

WIDTH = 384  # bitsandbytes pages the state of parameters with 100,000 values or more.
OWN = torch.device("cuda", 0)

Step = Callable[[], torch.Tensor]  # It returns the values that must not depend on a restart.


def train(make_optimizer: Callable[..., torch.optim.Optimizer], devices: list[torch.device]) -> Step:
    """Return a step of a layer whose dropout runs on each of some GPUs, as under DataParallel."""
    layer = nn.Linear(WIDTH, WIDTH, bias=False, device=OWN)
    optimizer = make_optimizer(layer.parameters(), lr=0.001)

    def step() -> torch.Tensor:
        hidden = torch.tanh(layer(torch.randn(4, WIDTH, device=OWN)))
        for device in devices:
            hidden = nn.functional.dropout(hidden.cpu().to(device), 0.1)
        hidden.square().mean().backward()
        optimizer.step()
        optimizer.zero_grad()
        return layer.weight

    return step


def several_gpus() -> Step | str:
    count = torch.cuda.device_count()
    return train(torch.optim.AdamW, [torch.device("cuda", i) for i in range(count)]) if count > 1 else "it needs two free GPUs"


def side_stream() -> Step | str:
    """Return a step whose write is still queued on another stream when the iteration ends."""
    if not torch.version.cuda:
        return "it needs streams"
    stream, total = torch.cuda.Stream(OWN), torch.zeros(WIDTH, device=OWN)
    torch.cuda.synchronize()

    def step() -> torch.Tensor:
        with torch.cuda.stream(stream):
            torch.cuda._sleep(10**8)
            return total.add_(1)

    return step


def paged_optimizer() -> Step | str:
    if not torch.version.cuda or not find_spec("bitsandbytes"):
        return "it needs bitsandbytes with CUDA"
    import bitsandbytes

    return train(bitsandbytes.optim.PagedAdamW8bit, [])


def quantized_optimizer() -> Step | str:
    if not torch.version.cuda or not find_spec("torchao") or not find_spec("triton"):
        return "it needs torchao and Triton"
    with contextlib.suppress(ImportError):
        from torchao.optim import AdamW8bit

        return train(AdamW8bit, [])
    return "it needs a later torchao"


def main() -> None:
    cases = {
        "random state of several GPUs": several_gpus(),
        "paged optimizer": paged_optimizer(),
        "8-bit optimizer": quantized_optimizer(),
        "write on a side stream": side_stream(),
    }
    steps = [train(torch.optim.AdamW, [OWN]), *(case for case in cases.values() if not isinstance(case, str))]
    for _ in weir.checkpoint().steps(STEPS - 1):
        time.sleep(PAUSE_SECONDS)
        for step in steps:
            step()
    results = [step() for step in steps]
    torch.cuda.synchronize()
    weir.output(
        weights=hashlib.sha256(repr([result.tolist() for result in results]).encode()).hexdigest(),
        not_run=[f"{name}: {case}" for name, case in cases.items() if isinstance(case, str)],
    )


if __name__ == "__main__":
    main()
