"""A text classifier: a pretrained encoder with LoRA adapters, and a linear head."""

from typing import Any

import torch
from peft import LoraConfig, get_peft_model
from transformers import AutoModel, AutoTokenizer


class Classifier(torch.nn.Module):
    def __init__(self, outputs: int, pretrained: str, rank: int = 8) -> None:
        super().__init__()
        self.tokenizer = AutoTokenizer.from_pretrained(pretrained)
        encoder = AutoModel.from_pretrained(pretrained)
        # This freezes the encoder, so only the adapters and the head are trained and exchanged.
        self.encoder = get_peft_model(encoder, LoraConfig(r=rank, lora_alpha=2 * rank, target_modules=["query", "value"]))
        self.head = torch.nn.Linear(encoder.config.hidden_size, outputs)

    def prepare(self, records: dict[str, Any], training: bool) -> Any:
        return self.tokenizer(records["message"], padding=True, truncation=True, max_length=128, return_tensors="pt")

    def forward(self, **tokens: torch.Tensor) -> torch.Tensor:
        states = self.encoder(**tokens).last_hidden_state
        mask = tokens["attention_mask"].unsqueeze(2)
        return self.head((states * mask).sum(1) / mask.sum(1))
