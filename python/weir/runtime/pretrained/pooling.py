"""Combine the vectors of a text's tokens into one embedding, as the files of Sentence Transformers specify."""

from __future__ import annotations

from pathlib import Path

import torch

from weir.runtime.pretrained.loading import Unsupported, read_json


class Pooling:
    """Without those files, the embedding is the mean of the vectors."""

    def __init__(self, directory: Path, truncate_dim: int | None) -> None:
        self._truncate_dim = truncate_dim
        self._mode = "mean"
        self._normalizes = False
        for module in read_json(directory / "modules.json"):
            kind = module["type"].rpartition(".")[2]
            if not module["type"].startswith("sentence_transformers.") or kind not in ("Transformer", "Pooling", "Normalize"):
                raise Unsupported(f"modules.json lists {module['type']}", example="encoder")
            self._normalizes |= kind == "Normalize"
            if kind == "Pooling":
                self._mode = _read_mode(directory)
        for file, key in ("config_sentence_transformers.json", "default_prompt_name"), ("sentence_bert_config.json", "do_lower_case"):
            if read_json(directory / file).get(key):
                raise Unsupported(f"{file} sets {key}", example="encoder")

    def __call__(self, tokens: torch.Tensor) -> torch.Tensor:
        embedding = tokens[0] if self._mode == "cls" else tokens.mean(0)
        if self._normalizes:
            embedding = torch.nn.functional.normalize(embedding, dim=0)
        return embedding[: self._truncate_dim]  # The library does not normalize it again.


def _read_mode(directory: Path) -> str:
    config = read_json(directory / "1_Pooling" / "config.json")
    modes = [value if key == "pooling_mode" else key for key, value in config.items() if key.startswith("pooling_mode") and value]
    if modes in (["cls"], ["pooling_mode_cls_token"]):
        return "cls"
    if modes in (["mean"], ["pooling_mode_mean_tokens"]):
        return "mean"
    raise Unsupported(f"the pooling_mode of 1_Pooling/config.json is {modes}, not either the mean or the first token", example="encoder")
