"""A trial whose weights never change, so that only the time of a save tells its models apart. Its arguments are its scores."""

import sys

import torch
import weir

weight = torch.nn.Parameter(torch.ones(3))
optimizer = torch.optim.SGD([weight], lr=0)
scores = [float(text) for text in sys.argv[1:]]
for epoch in weir.checkpoint().epochs(len(scores)):
    weight.sum().backward()
    optimizer.step()
    if scores[epoch] == max(scores):
        torch.save({"weight": weight}, "best.pt")
    weir.report(epoch, accuracy=scores[epoch])
    torch.save({"weight": weight}, "last.pt")
