import torch
import weir
from torch import nn


class Net(nn.Module):
    def __init__(self, inputs: int, outputs: int, hidden: int = 16) -> None:
        super().__init__()
        self.hidden = nn.Linear(inputs, hidden)
        self.out = nn.Linear(hidden, outputs)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.out(torch.relu(self.hidden(x)))


class Image(nn.Module):
    """Has running averages, dropout, a constant, and a single logit for two classes."""

    def __init__(self, inputs: int) -> None:
        super().__init__()
        self.convolution = nn.Conv1d(1, 4, 3, bias=False)
        self.norm = nn.BatchNorm1d(4)
        self.out = nn.Linear(4, 1)
        self.register_buffer("order", torch.arange(inputs).flip(0), persistent=False)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        x = torch.relu(self.norm(self.convolution(x[:, None, self.order])))
        return self.out(nn.functional.dropout(x, training=self.training).amax(2)).squeeze(1)


class Sequence(nn.Module):
    def __init__(self, outputs: int, kind: str) -> None:
        super().__init__()
        self.layer = getattr(nn, kind)(1, 8, batch_first=True)
        self.attention = nn.TransformerEncoderLayer(8, 2, 16, batch_first=True)
        self.out = nn.Linear(8, outputs)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.out(self.attention(self.layer(x.unsqueeze(2))[0])[:, -1])


class Centred(nn.Module):
    """Its output for a record depends on the other records of the batch."""

    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__()
        self.out = nn.Linear(inputs, outputs)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.out(x - x.mean(0))


class Inverse(nn.Module):
    """Uses an operation that cannot be exported to ONNX."""

    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__()
        self.weight = nn.Parameter(torch.eye(inputs))
        self.out = nn.Linear(inputs, outputs)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.out(x @ torch.linalg.inv(self.weight))


class Bag(torch.nn.Module):
    """Combines an ordered list embedding, a single-value embedding and numeric features."""

    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__()
        self.items, self.city = weir.Embedding("items", 4, length=3), weir.Embedding("city", 2)
        self.places = torch.nn.Parameter(torch.randn(3, 4))
        self.out = torch.nn.Linear(inputs + 4 + 2, outputs)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        items = torch.tanh(self.items() * self.places + 1) * self.items.mask()[:, :, None]
        return self.out(torch.cat([x, items.sum(1), self.city()], 1))


class History(nn.Module):
    """Pools a list, and treats an empty one in the given way."""

    def __init__(self, inputs: int, outputs: int, kind: str) -> None:
        super().__init__()
        self.kind, self.items, self.city = kind, weir.Embedding("items", 4, length=3), weir.Embedding("city", 4)
        self.attention = nn.MultiheadAttention(4, 2, batch_first=True)
        self.out = nn.Linear(inputs + 4, outputs)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        items, mask = self.items(), self.items.mask()
        pooled, is_empty = items.sum(1), ~mask.any(1, keepdim=True)
        if self.kind == "attention":
            pooled = self.attention(self.city()[:, None], items, items, key_padding_mask=~mask, need_weights=False)[0][:, 0]
        elif self.kind == "mean":
            pooled = pooled / mask.sum(1, keepdim=True)
        elif self.kind == "refusal" and is_empty.any():
            raise ValueError("a list is empty")
        elif self.kind == "where" or is_empty.any():
            pooled = torch.where(is_empty, 1.0, pooled)
        return self.out(torch.cat([x, pooled], 1))
