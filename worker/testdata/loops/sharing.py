"""A script checks that it computes in its worker's buffers, and that none of its tensors can tell."""

import os

import numpy as np
import torch
import weir
from train import await_fault
from weir._task.gang import MEMORY

SIZE = 1 << 16
FAULT_STEP = 14


def main() -> None:
    array = np.ones(SIZE, np.float32)
    named = {name: torch.nn.Parameter(torch.ones(SIZE)) for name in ("aliased", "clamped", "plain", "released")}
    named["wrapped"] = torch.nn.Parameter(torch.from_numpy(array))
    alias, plain = named["aliased"].detach(), named["plain"]
    address = plain.data_ptr()
    opt = weir.DistributedOptimizer(torch.optim.SGD(named.values(), lr=0.01))
    left = None
    for step in opt.steps(20, seed=0):
        if step == FAULT_STEP and opt.rank == opt.size - 1:
            await_fault()
        opt.zero_grad()
        sum((parameter * (opt.rank + 1)).sum() for parameter in named.values()).backward()
        named["clamped"].data.clamp_(min=0.9)
        if left is None:
            left, named["released"].data = named["released"].data, named["released"].data.clone()
            expected_left = left.clone()
        before = plain.detach().numpy().tobytes()
        changed, announce = os.pipe()
        if (child := os.fork()) == 0:
            os.read(changed, 1)
            os._exit(plain.detach().numpy().tobytes() != before)
        opt.step()
        os.write(announce, b"x")
        assert os.waitpid(child, 0)[1] == 0, "the parameters of a forked process changed"
        assert torch.equal(left, expected_left), "memory that a parameter had left changed"
        assert torch.equal(plain.grad, torch.full((SIZE,), opt.rank + 1.0)), "the gradient changed"
        # The mean gradient is 2.5.
        for name, tensor in {"plain": plain, "alias": alias, "array": torch.from_numpy(array), "released": named["released"]}.items():
            assert torch.allclose(tensor, torch.tensor(1 - 0.025 * (step + 1)), atol=1e-5), (name, step, tensor)
        assert torch.allclose(named["clamped"], torch.tensor(max(1 - 0.025 * step, 0.9) - 0.025), atol=1e-5), step
    assert plain.data_ptr() != address, "the parameter has kept its own memory"
    own_bytes = os.fstat(MEMORY).st_blocks * 512
    assert own_bytes < 2 * plain.nbytes, f"the script's own memory holds {own_bytes} bytes, more than its writes"
