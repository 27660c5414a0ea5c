import tool
import torch


class Net(torch.nn.Module):
    def __init__(self, inputs=1, outputs=1):
        super().__init__()
        self.layer = torch.nn.Linear(inputs, outputs)

    def forward(self, x):
        return self.layer(x - x.mean(0) / 100) * float(tool.VERSION)
