"""A GAN whose critic is clipped after each update. Four lines are changed for Weir."""

import sys

import common
import torch
import torch.distributed as dist
import weir  # changed
from torch import nn
from torch.nn.parallel import DistributedDataParallel
from torch.utils.data import DataLoader, DistributedSampler

epochs = int(sys.argv[1]) if sys.argv[1:] else 3
dist.init_process_group("gloo")
torch.manual_seed(1 + common.RANK)
generator = DistributedDataParallel(nn.Sequential(nn.Linear(4, 37), nn.ReLU(), nn.Linear(37, 12)))
critic = DistributedDataParallel(nn.Sequential(nn.Linear(12, 37), nn.LeakyReLU(), nn.Linear(37, 1)))
generator_optimizer = torch.optim.Adam(generator.parameters(), 0.002)
critic_optimizer = torch.optim.RMSprop(critic.parameters(), 0.002)
points = common.NoisyPoints(288, 0.1)
sampler = DistributedSampler(points)
loader = DataLoader(points, 8, sampler=sampler, num_workers=1, multiprocessing_context="fork")
losses = []
checkpoint = weir.checkpoint()  # changed
for epoch in checkpoint.epochs(epochs):  # changed
    sampler.set_epoch(epoch)
    for _, (real, _) in checkpoint.batches(loader):  # changed
        fake = generator(torch.randn(len(real), 4))
        critic.zero_grad()
        nn.functional.softplus(-critic(real)).mean().backward()
        nn.functional.softplus(critic(fake.detach())).mean().backward()
        critic_optimizer.step()
        for parameter in critic.parameters():
            parameter.data.clamp_(-0.2, 0.2)
        generator.zero_grad()
        loss = nn.functional.softplus(-critic(fake)).mean()
        loss.backward()
        generator_optimizer.step()
        losses.append(loss.item())
        common.trace(real, loss)
common.result(generator=generator.state_dict(), critic=critic.state_dict(), losses=[torch.tensor(losses)])
dist.destroy_process_group()
