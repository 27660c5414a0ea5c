"""The distributed script of 'weir drill gpus'."""

import hashlib
import os
import time

import torch
import torch.distributed as dist
import weir
from network import Network, random_loss
from torch.nn.parallel import DistributedDataParallel

STEPS = 20
PAUSE_SECONDS = 0.5  # The kill comes from outside, and must arrive before the last step.


class Replica(torch.nn.Module):
    """Computes on the device of its input. Without NCCL, its parameters stay on the host, where Gloo sums their gradients."""

    def __init__(self) -> None:
        super().__init__()
        self.network = Network(2, 1)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        parameters = {name: value.to(x.device) for name, value in self.network.named_parameters()}
        return torch.func.functional_call(self.network, parameters, (x,))


def report(replica: Replica, device: torch.device) -> None:
    """Output the digest of the weights, and the software that computed them."""
    weights = [value.tolist() for value in replica.parameters()]
    backend = dist.get_backend()
    if backend == "nccl":
        backend += " " + ".".join(map(str, torch.cuda.nccl.version()))
    weir.output(
        weights=hashlib.sha256(repr(weights).encode()).hexdigest(),
        software=f"{torch.cuda.get_device_name(device)}, PyTorch {torch.__version__}, CUDA {torch.version.cuda}, "
        f"cuDNN {torch.backends.cudnn.version()}, backend {backend}",
    )


def connect() -> tuple[torch.device, torch.device]:
    """Join the process group, and return this rank's GPU and the device for its parameters."""
    sees_peers = torch.cuda.device_count() > 1  # A rank on a MIG instance sees only that.
    device = torch.device("cuda", int(os.environ["LOCAL_RANK"]) if sees_peers else 0)
    torch.cuda.set_device(device)
    has_nccl = dist.is_nccl_available() and (sees_peers or os.environ["WORLD_SIZE"] == "1")
    dist.init_process_group("nccl" if has_nccl else "gloo")
    return device, device if has_nccl else torch.device("cpu")


def main() -> None:
    torch.use_deterministic_algorithms(True)
    device, home = connect()
    torch.manual_seed(1)
    replica = Replica().to(home)
    ddp = weir.ordered(DistributedDataParallel(replica))
    optimizer = torch.optim.AdamW(ddp.parameters(), lr=0.001)
    checkpoint = weir.checkpoint()
    first = 0
    if saved := checkpoint.load():
        first = saved["step"]
        replica.load_state_dict(saved["replica"])
        optimizer.load_state_dict(saved["optimizer"])

    for step in range(first, STEPS):
        torch.manual_seed(step * dist.get_world_size() + dist.get_rank())
        optimizer.zero_grad()
        random_loss(ddp, device).backward()
        optimizer.step()
        checkpoint.save({"step": step + 1, "replica": replica.state_dict(), "optimizer": optimizer.state_dict()})
        checkpoint.commit(step + 1)
        if first == 0:
            time.sleep(PAUSE_SECONDS)

    if dist.get_rank() == 0:
        report(replica, device)
    dist.destroy_process_group()


if __name__ == "__main__":
    main()
