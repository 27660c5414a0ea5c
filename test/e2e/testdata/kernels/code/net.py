from torch import nn


class Net(nn.Sequential):
    def __init__(self, inputs, outputs):
        super().__init__(nn.Linear(inputs, 301), nn.Tanh(), nn.Linear(301, 37), nn.Tanh(), nn.Linear(37, outputs))
