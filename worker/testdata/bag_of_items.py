import torch
import weir


@weir.model
class Net(torch.nn.Module):
    def __init__(self, inputs, outputs):
        super().__init__()
        self.items, self.city = weir.Embedding("items", 4, length=3), weir.Embedding("city", 2)
        self.places = torch.nn.Parameter(torch.randn(3, 4))
        self.out = torch.nn.Linear(inputs + 4 + 2, outputs)

    def forward(self, x):
        items = torch.tanh(self.items() * self.places + 1) * self.items.mask()[:, :, None]
        return self.out(torch.cat([x, items.sum(1), self.city()], 1))
