"""The benchmark baseline: computes gradients of net.Net in plain PyTorch.

Each input line is a number of steps. The response line has the duration of each step in microseconds.
"""

import sys
import time

import torch
from net import Net

torch.set_num_threads(1)
batch = int(sys.argv[1])
net, loss = Net(784, 10, hidden=128), torch.nn.CrossEntropyLoss()
records, labels = torch.randn(batch, 784), torch.randint(0, 10, (batch,))
for line in sys.stdin:
    times = []
    for _ in range(int(line)):
        started = time.perf_counter()
        net.zero_grad()
        loss(net(records), labels).backward()
        times.append(round((time.perf_counter() - started) * 1e6))
    print(*times, flush=True)
