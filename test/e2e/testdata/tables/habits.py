"""What users do with nn.Embedding, done with weir.Embedding."""

import torch
import weir


class Plain(torch.nn.Module):
    def __init__(self, inputs, outputs, size=4):
        super().__init__()
        self.item = weir.Embedding("item", size)
        self.out = torch.nn.Linear(inputs + size, outputs)

    def forward(self, x):
        return self.out(torch.cat([x, self.item()], 1))


class WideAndDeep(Plain):
    def __init__(self, inputs, outputs, size=4, freeze=False, columns=("item", "user")):
        super().__init__(inputs, outputs, size)
        self.item.requires_grad_(not freeze)
        self.wide = torch.nn.ModuleList(weir.Embedding(column, 1) for column in columns)

    def forward(self, x):
        return super().forward(x) * (1 + sum(table() for table in self.wide))


class Xavier(Plain):
    def __init__(self, inputs, outputs):
        super().__init__(inputs, outputs)
        for parameter in self.parameters():
            if parameter.dim() > 1:
                torch.nn.init.xavier_uniform_(parameter)


class Copied(Plain):
    def __init__(self, inputs, outputs):
        super().__init__(inputs, outputs)
        self.item.weight.data.copy_(torch.randn(200, 4))


class Probabilities(Plain):
    def forward(self, x):
        return super().forward(x).sigmoid()


class Towers(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.users, self.taste = weir.Embedding("user", 8), weir.Embedding("user", 3)
        self.items, self.looks = weir.Embedding("item", 8), weir.Embedding("item", 3).requires_grad_(False)
        torch.nn.init.normal_(self.looks.weight)
        self.layer = torch.nn.Linear(8, 8)

    def query(self, x):
        return torch.cat([self.layer(self.users()), self.taste()], 1)

    def item(self, x):
        return torch.cat([self.items(), self.looks()], 1)
