"""Serve the SentenceTransformer in the directory `saved`, with all of its modules and its default prompt."""

from pathlib import Path

import torch
from sentence_transformers import SentenceTransformer

SAVED = str(Path(__file__).parent / "saved")


class Encoder(torch.nn.Module):
    def __init__(self) -> None:
        super().__init__()
        encoder = SentenceTransformer(SAVED, device="cpu", model_kwargs={"dtype": torch.float32})
        self.encode = encoder.encode
        # The weights in torch.json are only those of the Transformer. The library has loaded the other modules.
        self.module = encoder[0].auto_model

    def forward(self, texts: list[str]) -> torch.Tensor:
        return self.encode(texts, convert_to_tensor=True, show_progress_bar=False)
