"""A small regression model whose stages have tied and frozen weights."""

from torch import nn


class Tied(nn.Module):
    def __init__(self, inputs, outputs, width=6):
        super().__init__()
        self.first, self.last = nn.Linear(inputs, width), nn.Linear(width, outputs)
        self.blocks = nn.ModuleList(nn.Sequential(nn.LeakyReLU(0.5), nn.Dropout(0.1), nn.Linear(width, width)) for _ in range(4))
        self.blocks[3][2].weight = self.blocks[0][2].weight
        self.blocks[1].requires_grad_(False)

    def pipeline_stages(self):
        return [self.first, *self.blocks, self.last]
