"""The reproducible script of 'weir drill gpus': FSDP, compiled attention, and no code that saves or seeds for a restart."""

import hashlib
import time
from importlib.util import find_spec

import torch
import torch.distributed as dist
import weir
from gang import PAUSE_SECONDS, STEPS, connect
from torch import nn
from torch.distributed._composable.fsdp import fully_shard  # Its public name needs PyTorch 2.6.
from torch.distributed.device_mesh import init_device_mesh

TOKENS, HEADS, WIDTH = 512, 2, 64  # The order of flash attention's sums can vary only with several blocks of tokens.


@torch.compile(backend="inductor" if find_spec("triton") else "aot_eager")
def attend(projected: torch.Tensor) -> torch.Tensor:
    query, key, value = projected.view(-1, TOKENS, 3, HEADS, WIDTH // HEADS).permute(2, 0, 3, 1, 4).half()
    return nn.functional.scaled_dot_product_attention(query, key, value, is_causal=True).float().transpose(1, 2).flatten(2)


class Block(nn.Module):
    """Attends on a GPU. Without NCCL, its parameters stay on the host, where Gloo gathers them."""

    def __init__(self, device: torch.device) -> None:
        super().__init__()
        self.device = device
        self.project = nn.Linear(WIDTH, 3 * WIDTH)
        self.dropout = nn.Dropout(0.1)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        projected = torch.tanh(self.project(x).to(self.device))
        return x + self.dropout(attend(projected)).to(x.device)


def main() -> None:
    device, home = connect()
    mesh = init_device_mesh(home.type, (dist.get_world_size(),))
    model = nn.Sequential(Block(device), Block(device)).to(home)
    for module in *model, model:
        fully_shard(module, mesh=mesh)
    optimizer = torch.optim.AdamW(model.parameters(), lr=0.001)

    for _ in weir.checkpoint().steps(STEPS):
        x = torch.randn(2, TOKENS, WIDTH, device=home)
        (model(x) - x.roll(1, 1)).square().mean(2).sum().backward()
        optimizer.step()
        optimizer.zero_grad()
        time.sleep(PAUSE_SECONDS)

    weights = [value.full_tensor().tolist() for value in model.parameters()]
    if dist.get_rank() == 0:
        weir.output(weights=hashlib.sha256(repr(weights).encode()).hexdigest())
    dist.destroy_process_group()


if __name__ == "__main__":
    main()
