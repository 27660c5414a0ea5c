import torch


class Net(torch.nn.Linear):
    def __init__(self):
        super().__init__(2, 1)
