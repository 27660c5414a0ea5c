"""Serve the token classifier in the directory `saved`. It returns a text's entities as a JSON string."""

import json
from pathlib import Path

import torch
import transformers

SAVED = str(Path(__file__).parent / "saved")


class Tagger(torch.nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.pipeline = transformers.pipeline("token-classification", SAVED, device="cpu", dtype=torch.float32)
        self.module = self.pipeline.model  # Weir ignores the prefix "module", so the names are those of the saved weights.

    def forward(self, texts: list[str]) -> list[str]:
        return [json.dumps(entities, default=float) for entities in self.pipeline(texts)]
