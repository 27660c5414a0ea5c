import torch

import lab


class Net(torch.nn.Linear):
    def __init__(self):
        super().__init__(3, 1)

    def forward(self, x):
        return x.sum(1, keepdim=True) * lab.FACTOR
