"""A click model whose embeddings are described by its arguments."""

import torch
import weir


class Net(torch.nn.Module):
    def __init__(self, inputs, tables, embedding=weir.Embedding):
        super().__init__()
        self.tables, self.heads = torch.nn.ModuleDict(), torch.nn.ModuleDict()
        for name, table in tables.items():
            self.tables[name] = embedding(table["column"], table["dimension"], table.get("length"))
            if initializer := table.get("initializer"):
                getattr(torch.nn.init, initializer[0])(self.tables[name].weight, *initializer[1:])
            self.tables[name].weight.requires_grad = not table.get("frozen")
            self.heads[name] = torch.nn.Linear(table["dimension"], 4)
        self.first, self.last = torch.nn.Linear(inputs, 4), torch.nn.Linear(4, 1)
        generator = torch.Generator().manual_seed(1)
        for layer in *self.heads.values(), self.first, self.last:
            for parameter in layer.parameters():
                torch.nn.init.uniform_(parameter, -0.5, 0.5, generator=generator)

    def forward(self, x):
        hidden = self.first(x)
        for name, table in self.tables.items():
            # A single value calls its embedding twice, and so uses the same rows twice.
            rows = table().sum(1) / table.mask().sum(1, keepdim=True).clamp(min=1) if table.length else table() + table().square()
            hidden = hidden + self.heads[name](rows)
        return self.last(hidden.tanh())
