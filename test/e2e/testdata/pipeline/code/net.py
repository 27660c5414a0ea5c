"""A transformer on characters that names its stages. With the width 1024 and 8 blocks, it has 101 million parameters."""

import torch
from torch import nn
from torch.nn import functional

CHARACTERS, LENGTH = 128, 64


class Embed(nn.Module):
    def __init__(self, width):
        super().__init__()
        self.characters, self.positions = nn.Embedding(CHARACTERS, width), nn.Embedding(LENGTH, width).requires_grad_(False)

    def forward(self, ids):
        length = ids.shape[1] - 1
        hidden = self.characters(ids[:, :-1]) + self.positions(torch.arange(length))
        return hidden, torch.ones(length, length, dtype=torch.bool).triu(1), ids[:, 1:]


class Block(nn.Module):
    def __init__(self, layer):
        super().__init__()
        self.layer = layer

    def forward(self, hidden, mask, labels):
        return self.layer(hidden, mask), mask, labels


class Head(nn.Module):
    def __init__(self, width):
        super().__init__()
        self.norm, self.linear = nn.LayerNorm(width), nn.Linear(width, CHARACTERS)

    def forward(self, hidden, _mask, labels):
        logits = self.linear(self.norm(hidden))
        return functional.cross_entropy(logits.flatten(0, 1), labels.flatten(), ignore_index=0), (labels != 0).sum()


class Transformer(nn.Module):
    def __init__(self, width=32, blocks=4, dropout=0.1):
        super().__init__()
        torch.manual_seed(3)
        layer = nn.TransformerEncoderLayer(width, 4, 4 * width, dropout, batch_first=True, norm_first=True)
        self.embed, self.encoder, self.head = Embed(width), nn.TransformerEncoder(layer, blocks, enable_nested_tensor=False), Head(width)
        for parameter in self.encoder.parameters():  # The encoder has copied the layer.
            if parameter.dim() > 1:
                nn.init.normal_(parameter, std=0.02)

    def pipeline_stages(self):
        return [self.embed, *map(Block, self.encoder.layers), self.head]

    def prepare(self, records, training):
        return nn.utils.rnn.pad_sequence([torch.tensor(list(text.encode()[: LENGTH + 1])) for text in records["text"]], batch_first=True)

    def forward(self, ids):
        hidden, mask, labels = self.embed(ids)
        return self.head(self.encoder(hidden, mask), mask, labels)
