"""DLRM, a click model that multiplies all pairs of its embeddings. Source: Naumov et al. 2019, arXiv:1906.00091."""

from itertools import pairwise

import torch
import weir


def layers(*sizes: int) -> torch.nn.Sequential:
    """Return linear layers with a ReLU between each two."""
    parts = [part for inputs, outputs in pairwise(sizes) for part in (torch.nn.Linear(inputs, outputs), torch.nn.ReLU())]
    return torch.nn.Sequential(*parts[:-1])


class DLRM(torch.nn.Module):
    def __init__(self, inputs: int, size: int = 16) -> None:
        super().__init__()
        self.tables = torch.nn.ModuleList(weir.Embedding(f"C{i}", size) for i in range(1, 27))  # on the parameter servers
        for table in self.tables:
            torch.nn.init.normal_(table.weight, std=0.05)
        vectors = 1 + len(self.tables)
        first, second = torch.tril_indices(vectors, vectors, -1)
        self.register_buffer("pairs", first * vectors + second, persistent=False)
        self.bottom, self.top = layers(inputs, 64, size), layers(size + len(first), 64, 32, 1)

    def forward(self, counts: torch.Tensor) -> torch.Tensor:
        dense = self.bottom(counts.log1p()).relu()
        vectors = torch.stack([dense, *(table() for table in self.tables)], 1)
        products = (vectors @ vectors.transpose(1, 2)).flatten(1).index_select(1, self.pairs)
        return self.top(torch.cat([dense, products], 1))  # A logit: Weir applies the sigmoid.
