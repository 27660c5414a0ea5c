import torch
import weir

torch.manual_seed(1)
net = torch.nn.Linear(2, 1)
opt = weir.DistributedOptimizer(torch.optim.SGD(net.parameters(), lr=0.01))
for _ in opt.steps(3):
    opt.zero_grad()
    loss = net(torch.ones(4, 2)).square().mean()
    loss.backward()
    opt.step(loss)
