import torch


class Net(torch.nn.Sequential):
    def __init__(self, hidden):
        super().__init__(torch.nn.Linear(2, hidden), torch.nn.Linear(hidden, 2))
