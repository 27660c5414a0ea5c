from torch import nn


class Net(nn.Module):
    def __init__(self):
        super().__init__()
        self.out = nn.Linear(3, 2)

    def forward(self, x):
        return self.out(x).tanh()

    def finish(self, outputs):
        """Only the versions that were registered from format 5 on call this."""
        return outputs * 10
