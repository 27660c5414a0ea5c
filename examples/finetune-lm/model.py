"""A causal language model that learns to continue a prompt with its answer."""

from typing import Any

import torch
from peft import LoraConfig, get_peft_model
from torch.nn.utils.rnn import pad_sequence
from transformers import AutoModelForCausalLM, AutoTokenizer

IGNORED = -100  # the label that the loss of Transformers skips


class LanguageModel(torch.nn.Module):
    def __init__(self, pretrained: str, rank: int = 0, max_length: int = 256) -> None:
        super().__init__()
        self.max_length = max_length
        self.tokenizer = AutoTokenizer.from_pretrained(pretrained)
        self.network = AutoModelForCausalLM.from_pretrained(pretrained, dtype=torch.float32)
        if rank:
            self.network = get_peft_model(self.network, LoraConfig(r=rank, lora_alpha=2 * rank, target_modules="all-linear"))

    def prepare(self, records: dict[str, Any], training: bool) -> dict[str, torch.Tensor]:
        inputs, labels = [], []
        for prompt, answer in zip(records["prompt"], records["answer"], strict=True):
            given = self.tokenizer.encode(prompt)
            wanted = [*self.tokenizer.encode(" " + answer, add_special_tokens=False), self.tokenizer.eos_token_id]
            inputs.append(torch.tensor(given + wanted)[: self.max_length])
            labels.append(torch.tensor([IGNORED] * len(given) + wanted)[: self.max_length])
        return {
            "input_ids": pad_sequence(inputs, batch_first=True),
            "attention_mask": pad_sequence([torch.ones_like(row) for row in inputs], batch_first=True),
            "labels": pad_sequence(labels, batch_first=True, padding_value=IGNORED),
        }

    def forward(self, **batch: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
        tokens = (batch["labels"][:, 1:] != IGNORED).sum()  # Nothing predicts the first token.
        return self.network(**batch, use_cache=False).loss, tokens
