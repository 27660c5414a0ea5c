import os
import time

import torch
import weir


class Slow(torch.utils.data.Dataset):
    def __len__(self):
        return 100_000

    def __getitem__(self, i):
        return time.sleep(0.005) or torch.ones(2)


torch.manual_seed(1)
torch.multiprocessing.set_start_method("fork")
net = torch.nn.Linear(2, 1)
opt = weir.DistributedOptimizer(torch.optim.SGD(net.parameters(), lr=0.01))
for _, x in opt.batches(torch.utils.data.DataLoader(Slow(), 8, num_workers=int(os.environ["LOADERS"])), epochs=1):
    opt.zero_grad()
    time.sleep(0.02)
    net(x).square().mean().backward()
    opt.step()
