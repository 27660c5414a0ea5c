"""GPT-2 as a pipeline: the embeddings, each block and the head are stages."""

from typing import Any

import torch
from torch import Tensor
from torch.nn.functional import cross_entropy
from torch.nn.utils.rnn import pad_sequence
from transformers import AutoTokenizer, GPT2LMHeadModel

IGNORED = -100  # the label that cross_entropy skips


class Embed(torch.nn.Module):
    def __init__(self, body: Any) -> None:
        super().__init__()
        self.tokens, self.positions, self.dropout = body.wte, body.wpe, body.drop

    def forward(self, ids: Tensor, labels: Tensor) -> tuple[Tensor, Tensor]:
        positions = torch.arange(ids.shape[1], device=ids.device)
        return self.dropout(self.tokens(ids) + self.positions(positions)), labels


class Block(torch.nn.Module):
    def __init__(self, block: torch.nn.Module) -> None:
        super().__init__()
        self.block = block

    def forward(self, hidden: Tensor, labels: Tensor) -> tuple[Tensor, Tensor]:
        return self.block(hidden), labels  # Attention is causal, so padding at the end needs no mask.


class Head(torch.nn.Module):
    def __init__(self, network: Any) -> None:
        super().__init__()
        self.norm, self.head = network.transformer.ln_f, network.lm_head

    def forward(self, hidden: Tensor, labels: Tensor) -> tuple[Tensor, Tensor]:
        predicts = labels[:, 1:] != IGNORED  # Each position predicts the next token.
        logits = self.head(self.norm(hidden[:, :-1][predicts]))
        return cross_entropy(logits, labels[:, 1:][predicts]), predicts.sum()


class LanguageModel(torch.nn.Module):
    def __init__(self, pretrained: str, max_length: int = 256) -> None:
        super().__init__()
        self.max_length = max_length
        self.tokenizer = AutoTokenizer.from_pretrained(pretrained)
        self.network = GPT2LMHeadModel.from_pretrained(pretrained, dtype=torch.float32, attn_implementation="sdpa")
        # GPT-2 ties its head to its embeddings, but they are in different stages.
        self.network.lm_head.weight = torch.nn.Parameter(self.network.lm_head.weight.detach().clone())
        self.network.config.tie_word_embeddings = False

    def pipeline_stages(self) -> list[torch.nn.Module]:
        body = self.network.transformer
        return [Embed(body), *map(Block, body.h), Head(self.network)]

    def prepare(self, records: dict[str, Any], training: bool) -> dict[str, Tensor]:
        ids, labels = [], []
        for prompt, answer in zip(records["prompt"], records["answer"], strict=True):
            given = self.tokenizer.encode(prompt)
            wanted = [*self.tokenizer.encode(" " + answer, add_special_tokens=False), self.tokenizer.eos_token_id]
            ids.append(torch.tensor(given + wanted)[: self.max_length])
            labels.append(torch.tensor([IGNORED] * len(given) + wanted)[: self.max_length])
        return {"ids": pad_sequence(ids, batch_first=True), "labels": pad_sequence(labels, batch_first=True, padding_value=IGNORED)}
