"""A language model as a pipeline: the embeddings, each block and the head are stages."""

from typing import Any

import torch
import weir
from torch import Tensor
from torch.nn.utils.rnn import pad_sequence
from transformers import AutoModelForCausalLM, AutoTokenizer

IGNORED = -100  # the label that the loss skips


class LanguageModel(torch.nn.Module):
    def __init__(self, pretrained: str, max_length: int = 256) -> None:
        super().__init__()
        self.max_length = max_length
        self.tokenizer = AutoTokenizer.from_pretrained(pretrained)
        self.network = AutoModelForCausalLM.from_pretrained(pretrained, dtype=torch.float32)

    def pipeline_stages(self) -> list[torch.nn.Module]:
        return weir.causal_lm_stages(self.network)

    def prepare(self, records: dict[str, Any], training: bool) -> dict[str, Tensor]:
        ids, labels = [], []
        for prompt, answer in zip(records["prompt"], records["answer"], strict=True):
            given = self.tokenizer.encode(prompt)
            wanted = [*self.tokenizer.encode(" " + answer, add_special_tokens=False), self.tokenizer.eos_token_id]
            ids.append(torch.tensor(given + wanted)[: self.max_length])
            labels.append(torch.tensor([IGNORED] * len(given) + wanted)[: self.max_length])
        # Attention is causal, so padding at the end needs no mask.
        return {"input_ids": pad_sequence(ids, batch_first=True), "labels": pad_sequence(labels, batch_first=True, padding_value=IGNORED)}
