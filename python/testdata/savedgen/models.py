"""Save tiny models, and compute their predictions with their own libraries. Nothing here imports Weir."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import numpy as np
import torch
import transformers as hf
from PIL import Image

from savedgen.variants import CHECKPOINT, CONFIG, MODULES, Variant

WORDS = ["[PAD]", "[UNK]", "[CLS]", "[SEP]", "[MASK]", "good", "bad", "late", "cafe", "好"]
TEXTS = ["good", "Late café 好好", "bad late late " * 8 + "good good bad " * 8 + "cafe", "late bad"]
NUMBERS = [[1.0, 20.0, -30.0], [0.5, -2.0, 4.0]]
TINY = {"hidden_size": 8, "num_hidden_layers": 1, "num_attention_heads": 2, "intermediate_size": 8, "initializer_range": 0.5}
_POSITIONS = 32


def save(kind: str, variants: Sequence[Variant], directory: Path) -> None:
    """Save a model with some variants in a directory."""
    torch.manual_seed(0)
    if kind == "lightning":
        name, arguments = variants[0].value if variants else ("Net", {})
        save_checkpoint(lightning_class(name)(**arguments), directory / CHECKPOINT)
        return
    config = {variant.key: variant.value for variant in variants if variant.file == CONFIG and not variant.is_refused}
    dtype = getattr(torch, config.pop("dtype", "float32"))
    if kind == "image":
        hf.ViTForImageClassification(hf.ViTConfig(image_size=16, patch_size=8, **TINY, **config)).to(dtype).save_pretrained(directory)
        hf.ViTImageProcessor(size={"height": 16, "width": 16}).save_pretrained(directory)
    else:
        save_text_model(hf.BertForSequenceClassification if kind == "classifier" else hf.BertModel, directory, dtype, **config)
    if kind == "sentence":
        from sentence_transformers import SentenceTransformer, models

        SentenceTransformer(modules=[*SentenceTransformer(str(directory)), models.Normalize()]).save(
            str(directory), create_model_card=False
        )
    for variant in variants:
        if variant.file != CONFIG or variant.is_refused:
            edit(directory, variant.file, **{variant.key: variant.value})


def save_text_model(kind: Any, directory: Path, dtype: torch.dtype = torch.float32, **config: Any) -> None:
    kind(hf.BertConfig(vocab_size=len(WORDS), max_position_embeddings=_POSITIONS, **TINY, **config)).to(dtype).save_pretrained(directory)
    hf.BertTokenizer(vocab={word: i for i, word in enumerate(WORDS)}, model_max_length=_POSITIONS).save_pretrained(directory)


def save_checkpoint(module: Any, path: Path) -> None:
    import lightning

    trainer = lightning.Trainer(
        max_epochs=2, accelerator="cpu", logger=False, enable_checkpointing=False, enable_progress_bar=False, enable_model_summary=False
    )
    trainer.fit(module, torch.utils.data.DataLoader(torch.ones(2, 3)))
    trainer.save_checkpoint(path)


def lightning_class(name: str) -> Any:
    from savedgen import nets

    return getattr(nets, name)


def edit(directory: Path, file: str, **values: Any) -> None:
    """Set keys of a file. In modules.json, they are those of the second module."""
    content = json.loads((directory / file).read_text())
    (content[1] if file == MODULES else content).update(values)
    (directory / file).write_text(json.dumps(content))


def written_keys(directory: Path) -> set[tuple[str, str]]:
    """Return the files and keys of a model's settings."""
    if (directory / CHECKPOINT).exists():
        return {(CHECKPOINT, key) for key in torch.load(directory / CHECKPOINT)}
    keys = set()
    for path in directory.rglob("*.json"):
        if path.name != "tokenizer.json":  # The vocabulary.
            content = json.loads(path.read_text())
            keys |= {(path.relative_to(directory).as_posix(), key) for key in (content[1] if path.name == MODULES else content)}
    return keys


def records(kind: str, directory: Path) -> list[Any]:
    """Return the records for a model. Images are written to a directory."""
    if kind != "image":
        return NUMBERS if kind == "lightning" else TEXTS
    paths = [directory / f"{i}.png" for i in range(2)]
    directory.mkdir(parents=True, exist_ok=True)
    for seed, path in enumerate(paths):
        Image.fromarray(np.random.default_rng(seed).integers(0, 255, (20, 30, 3), np.uint8)).save(path)
    return paths


@torch.no_grad()
def library_predictions(kind: str, variants: Sequence[Variant], directory: Path, inputs: list[Any]) -> list[list[float]]:
    """Return the library's result in float32 for each record."""
    if kind == "lightning":
        module = lightning_class(variants[0].value[0]).load_from_checkpoint(directory / CHECKPOINT)
        return module.eval()(torch.tensor(inputs)).tolist()
    if kind == "sentence":
        from sentence_transformers import SentenceTransformer

        return SentenceTransformer(str(directory), model_kwargs={"dtype": torch.float32}).encode(inputs, batch_size=1).tolist()
    if kind == "encoder":
        extract = hf.pipeline("feature-extraction", str(directory), dtype=torch.float32)
        return [np.mean(result[0], 0).tolist() for result in extract(inputs, truncation=True)]
    if kind == "image":
        classify = hf.pipeline("image-classification", str(directory), dtype=torch.float32)
        results = classify([str(path) for path in inputs])
    else:
        classify = hf.pipeline("text-classification", str(directory), dtype=torch.float32)
        results = classify(inputs, top_k=None, truncation=True)
    labels = classify.model.config.id2label
    scores = [{entry["label"]: entry["score"] for entry in result} for result in results]
    return [[record[labels[i]] for i in range(len(labels))] for record in scores]
