"""Recognize and load a saved model, with no code but that of Transformers."""

from __future__ import annotations

import enum
import json
from pathlib import Path
from typing import Any

import torch
import transformers
from transformers.models.auto import modeling_auto

LOCAL: dict[str, Any] = {"local_files_only": True, "trust_remote_code": False}


class Task(enum.Enum):
    """The supported pipelines of Transformers."""

    TEXT_CLASSIFICATION = "text-classification"
    TEXT_ENCODING = "feature-extraction"
    IMAGE_CLASSIFICATION = "image-classification"


class Unsupported(Exception):
    def __init__(self, problem: str, *, example: str = "") -> None:
        source = f"examples/wrapped/{example} does" if example else "docs/guides/script-models.md describes"
        super().__init__(f"{problem}; to serve it as it is, wrap the model in a module with a torch.json, as {source}")


def read_json(path: Path) -> Any:
    """Return the content of a file, or an empty dictionary if it does not exist."""
    try:
        return json.loads(path.read_bytes()) if path.exists() else {}
    except ValueError as error:
        raise ValueError(f"{path.name}: {error}; save the model again") from None


def task_of(directory: Path) -> Task:
    for path in directory.glob("*config.json"):
        _refuse_other_code(path.name, read_json(path))
    config = read_json(directory / "config.json")
    name, family = (config.get("architectures") or ["of an unknown class"])[0], config.get("model_type")
    if not hasattr(transformers, name):
        raise Unsupported(f"the model is {name}, which Transformers {transformers.__version__} does not have")
    if name.endswith("ForSequenceClassification"):
        return Task.TEXT_CLASSIFICATION
    if "ForImageClassification" in name:
        return Task.IMAGE_CLASSIFICATION
    if name.endswith("ForTokenClassification"):
        raise Unsupported(f"the model is {name}, a token classifier, which this runtime does not support", example="tagger")
    masked = modeling_auto.MODEL_FOR_MASKED_LM_MAPPING_NAMES.get(family)
    if masked and name in (masked, modeling_auto.MODEL_MAPPING_NAMES.get(family)) and not config.get("is_encoder_decoder"):
        return Task.TEXT_ENCODING
    raise Unsupported(f"the model is {name}, not a text classifier, a text encoder or an image classifier")


def _refuse_other_code(file: str, settings: object) -> None:
    if not isinstance(settings, dict):
        return
    for key, value in settings.items():
        names_kernel = "_implementation" in key and "/" in str(value)
        if value and (key in ("auto_map", "custom_pipelines", "quantization_config") or names_kernel):
            raise Unsupported(f"{file} sets {key}, which needs code from outside Transformers")
        _refuse_other_code(file, value)


def load_model(auto_class: Any, directory: Path, *, optional: tuple[str, ...] = ()) -> Any:
    """Load a model in float32. Only weights with the prefixes in `optional` may be missing."""
    model, report = auto_class.from_pretrained(directory, dtype=torch.float32, output_loading_info=True, **LOCAL)
    if missing := [name for name in report["missing_keys"] if not name.startswith(optional)]:
        raise ValueError(f"the weights lack {min(missing)}, which would be random; save the whole model with save_pretrained")
    return model.eval()


def pipeline(task: Task, directory: Path) -> Any:
    """Return the library's own pipeline, against which a model is verified. It shares no object with that model."""
    create: Any = transformers.pipeline
    loaded = create(task.value, model=str(directory), device="cpu", dtype=torch.float32, trust_remote_code=False)
    config = loaded.model.config
    config.id2label = {i: str(i) for i in range(config.num_labels)}  # It then returns positions, even if names repeat.
    return loaded
