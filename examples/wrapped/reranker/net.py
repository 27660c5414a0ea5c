"""Serve the CrossEncoder in the directory `saved`, with its own activation."""

from pathlib import Path

import torch
from sentence_transformers import CrossEncoder

SAVED = str(Path(__file__).parent / "saved")


class Reranker(torch.nn.Module):
    def __init__(self) -> None:
        super().__init__()
        encoder = CrossEncoder(SAVED, device="cpu", model_kwargs={"dtype": torch.float32})
        self.predict = encoder.predict
        self.module = encoder.model  # Weir ignores the prefix "module", so the names are those of the saved weights.

    def forward(self, queries: list[str], documents: list[str]) -> torch.Tensor:
        return self.predict(list(zip(queries, documents, strict=True)), convert_to_tensor=True, show_progress_bar=False)
