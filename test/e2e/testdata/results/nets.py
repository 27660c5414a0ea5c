"""The model of module.yaml."""

import torch


class Net(torch.nn.Linear):
    def __init__(self):
        super().__init__(64, 10)
