"""The models of weir bench modules. modulesdata.go has their columns."""

from itertools import pairwise

import torch
import weir
from torch import Tensor, nn

HISTORY = 20


def layers(*sizes: int, activation: type[nn.Module] = nn.ReLU) -> nn.Sequential:
    """Return linear layers with an activation between each two."""
    parts = [part for inputs, outputs in pairwise(sizes) for part in (nn.Linear(inputs, outputs), activation())]
    return nn.Sequential(*parts[:-1])


def embedding(column: str, size: int, length: int | None = None) -> weir.Embedding:
    table = weir.Embedding(column, size, length)
    nn.init.normal_(table.weight, std=0.5)  # Large enough that a wrong row changes the prediction.
    return table


def embeddings(users: int, items: int) -> nn.ModuleList:
    columns = [f"user{i}" for i in range(users)] + [f"item{i}" for i in range(items)]
    return nn.ModuleList(embedding(column, 16) for column in columns)


class Ranker(nn.Module):
    """A model in two parts: the lookups, and the rest, which is all that the peer runs."""

    def look_up(self, numbers: Tensor) -> tuple[Tensor, ...]:
        raise NotImplementedError

    def score(self, *inputs: Tensor) -> Tensor:
        raise NotImplementedError

    def forward(self, numbers: Tensor) -> Tensor:
        return self.score(*self.look_up(numbers))


class Dice(nn.Module):
    """The activation of DIN, whose threshold is the mean of its input."""

    def __init__(self, size: int) -> None:
        super().__init__()
        self.norm, self.slope = nn.BatchNorm1d(size, affine=False), nn.Parameter(torch.zeros(size))

    def forward(self, x: Tensor) -> Tensor:
        gate = self.norm(x).sigmoid()
        return gate * x + (1 - gate) * self.slope * x


class DIN(Ranker):
    """Attention of the candidate over the user's history. Source: Zhou et al. 2018, arXiv:1706.06978."""

    def __init__(self, size: int = 16) -> None:
        super().__init__()
        self.user, self.item, self.history = embedding("user", size), embedding("item", size), embedding("history", size, HISTORY)
        self.attention = nn.Sequential(nn.Linear(4 * size, 36), Dice(36), nn.Linear(36, 1))
        self.top = layers(3 * size, 128, 1)

    def look_up(self, numbers: Tensor) -> tuple[Tensor, ...]:
        return self.user(), self.item(), self.history(), self.history.mask().float()

    def score(self, *inputs: Tensor) -> Tensor:
        user, item, history, mask = inputs
        query = item.unsqueeze(1).expand_as(history)
        pairs = torch.cat([query, history, query - history, query * history], 2)
        weights = self.attention(pairs.flatten(0, 1)).view(-1, HISTORY) * mask
        interest = (weights.unsqueeze(2) * history).sum(1)
        return self.top(torch.cat([user, item, interest], 1))


class MMoE(Ranker):
    """Six experts, and a gate and a tower for each of two labels. Source: Ma et al. 2018, doi:10.1145/3219819.3220007."""

    def __init__(self) -> None:
        super().__init__()
        self.tables = embeddings(users=7, items=6)
        width = 16 * len(self.tables)
        self.experts = nn.ModuleList(layers(width, 256, 128) for _ in range(6))
        self.gates = nn.ModuleList(nn.Linear(width, len(self.experts)) for _ in range(2))
        self.towers = nn.ModuleList(layers(128, 64, 1) for _ in range(2))

    def look_up(self, numbers: Tensor) -> tuple[Tensor, ...]:
        return tuple(table() for table in self.tables)

    def score(self, *inputs: Tensor) -> Tensor:
        x = torch.cat(inputs, 1)
        experts = torch.stack([expert(x).relu() for expert in self.experts], 1)
        mixtures = [(gate(x).softmax(1).unsqueeze(2) * experts).sum(1) for gate in self.gates]
        return torch.cat([tower(mixture) for tower, mixture in zip(self.towers, mixtures, strict=True)], 1)


class BST(Ranker):
    """One transformer layer over the history and the candidate. Source: Chen et al. 2019, arXiv:1905.06874."""

    def __init__(self, size: int = 64) -> None:
        super().__init__()
        self.user, self.item, self.history = embedding("user", 32), embedding("item", size), embedding("history", size, HISTORY)
        self.positions = nn.Parameter(torch.randn(HISTORY + 1, size))
        self.encoder = nn.TransformerEncoderLayer(size, nhead=4, dim_feedforward=256, batch_first=True)
        self.top = layers((HISTORY + 1) * size + 32, 256, 64, 1, activation=nn.LeakyReLU)

    def look_up(self, numbers: Tensor) -> tuple[Tensor, ...]:
        return self.user(), self.item(), self.history(), self.history.mask().float()

    def score(self, *inputs: Tensor) -> Tensor:
        user, item, history, mask = inputs
        sequence = torch.cat([history, item.unsqueeze(1)], 1) + self.positions
        padding = torch.cat([mask, torch.ones_like(mask[:, :1])], 1) == 0
        encoded = self.encoder(sequence, src_key_padding_mask=padding)
        return self.top(torch.cat([encoded.flatten(1), user], 1))


class DLRM(Ranker):
    """The products of all pairs of embeddings. Source: Naumov et al. 2019, arXiv:1906.00091."""

    def __init__(self, inputs: int) -> None:
        super().__init__()
        self.tables = embeddings(users=13, items=13)
        vectors = 1 + len(self.tables)
        first, second = torch.tril_indices(vectors, vectors, -1)
        self.register_buffer("first", first, persistent=False)
        self.register_buffer("second", second, persistent=False)
        self.bottom, self.top = layers(inputs, 512, 256, 64, 16), layers(16 + len(first), 512, 256, 1)

    def look_up(self, numbers: Tensor) -> tuple[Tensor, ...]:
        return numbers, *(table() for table in self.tables)

    def score(self, *inputs: Tensor) -> Tensor:
        dense = self.bottom(inputs[0]).relu()
        vectors = torch.stack([dense, *inputs[1:]], 1)
        products = torch.bmm(vectors, vectors.transpose(1, 2))
        return self.top(torch.cat([dense, products[:, self.first, self.second]], 1))


class Plain(nn.Sequential):
    """Dense layers that return a probability."""

    def __init__(self, inputs: int) -> None:
        super().__init__(*layers(inputs, 512, 256, 128, 1), nn.Sigmoid())


def convolution(inputs: int, outputs: int, size: int, stride: int) -> nn.Sequential:
    return nn.Sequential(nn.Conv2d(inputs, outputs, size, stride, size // 2, bias=False), nn.BatchNorm2d(outputs))


class Residual(nn.Module):
    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__()
        stride = outputs // inputs
        self.body = nn.Sequential(convolution(inputs, outputs, 3, stride), nn.ReLU(), convolution(outputs, outputs, 3, 1))
        self.shortcut = convolution(inputs, outputs, 1, stride) if stride > 1 else nn.Identity()

    def forward(self, x: Tensor) -> Tensor:
        return (self.body(x) + self.shortcut(x)).relu()


class ResNet(nn.Module):
    """ResNet-18 on the flat pixels of a square image. Source: He et al. 2015, arXiv:1512.03385."""

    def __init__(self, inputs: int) -> None:
        super().__init__()
        self.side = round((inputs / 3) ** 0.5)
        blocks = [Residual(*widths) for widths in pairwise([64, 64, 64, 128, 128, 256, 256, 512, 512])]
        self.body = nn.Sequential(convolution(3, 64, 7, 2), nn.ReLU(), nn.MaxPool2d(3, 2, 1), *blocks, nn.AdaptiveAvgPool2d(1))
        self.top = nn.Linear(512, 1000)

    def forward(self, pixels: Tensor) -> Tensor:
        images = pixels.float().view(-1, 3, self.side, self.side) / 255
        return self.top(self.body(images).flatten(1))
