import csv
from pathlib import Path

import torch
import weir
from net import Net

torch.manual_seed(11)
net = Net(1, 3)
table = list(csv.DictReader(Path("data.csv").read_text().splitlines()))
x = torch.tensor([[float(record["x"])] for record in table])
y = torch.tensor([int(record["class"]) for record in table])
with weir.records(table):
    net(x)  # Now it has the rows.
    descent = torch.optim.SGD(net.parameters(), lr=0.5)
    for _ in range(20):
        loss = torch.nn.functional.cross_entropy(net(x), y)
        descent.zero_grad()
        loss.backward()
        descent.step()
print(loss.item())
