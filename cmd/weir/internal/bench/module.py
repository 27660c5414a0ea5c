"""The reference for weir bench torch: plain PyTorch, as two independent processes or with DistributedDataParallel over gloo.

python module.py alone|ddp BATCH SECONDS prints the combined throughput in images per second. BATCH is the batch size per process.
"""

import os
import sys
import tempfile
import threading
import time

import torch


class Net(torch.nn.Module):
    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__()
        self.layers = torch.nn.Sequential(torch.nn.Linear(inputs, 128), torch.nn.ReLU(), torch.nn.Linear(128, outputs))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.layers(x)


def train(rank: int, distributed: bool, batch: int, seconds: float, rendezvous: str, ready: int, go: int) -> float:
    torch.set_num_threads(1)
    net: torch.nn.Module = Net(784, 10)
    if distributed:
        os.environ["GLOO_SOCKET_IFNAME"] = "lo"
        torch.distributed.init_process_group("gloo", init_method=f"file://{rendezvous}", rank=rank, world_size=2)
        net = torch.nn.parallel.DistributedDataParallel(net)
    optimizer = torch.optim.SGD(net.parameters(), 0.01, momentum=0.9)
    images, labels = torch.rand(2048, 784), torch.randint(10, (2048,))

    def steps(count: int) -> None:
        for step in range(count):
            at = step * batch % (2048 - batch)
            optimizer.zero_grad()
            torch.nn.functional.cross_entropy(net(images[at : at + batch]), labels[at : at + batch]).backward()
            optimizer.step()

    steps(50)
    os.write(ready, b".")
    os.read(go, 1)
    began, done = time.perf_counter(), 0
    while done < 100 or (time.perf_counter() - began < seconds and not distributed):
        steps(50)
        done += 50
    if distributed:  # Both ranks must run the same number of steps.
        rest = max(int(seconds / (time.perf_counter() - began) * done) - done, 0)
        count = torch.tensor([rest])
        torch.distributed.broadcast(count, 0)
        steps(int(count))
        done += int(count)
    return done * batch / (time.perf_counter() - began)


def exit_at_eof(pipe: int) -> None:
    os.read(pipe, 1)
    os._exit(1)


def main(kind: str, batch: int, seconds: float) -> None:
    (readable, ready), (go, start), (results, result) = os.pipe(), os.pipe(), os.pipe()
    parent_exited, parent_alive = os.pipe()  # Only the parent keeps the write end, so the ranks exit with it.
    with tempfile.TemporaryDirectory() as directory:
        for rank in range(2):
            if os.fork() == 0:
                os.close(parent_alive)
                threading.Thread(target=exit_at_eof, args=(parent_exited,), daemon=True).start()
                speed = train(rank, kind == "ddp", batch, seconds, f"{directory}/rendezvous", ready, go)
                os.write(result, f"{speed}\n".encode())
                os._exit(0)
        for _ in range(2):
            os.read(readable, 1)
        os.write(start, b"..")
        ended = [os.wait()[1] for _ in range(2)]
        if any(ended):
            sys.exit("a process of PyTorch has failed")
    print(sum(float(line) for line in os.read(results, 1000).split()))


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), float(sys.argv[3]))
