"""Run imported PyTorch models: `python -m weir.runtime.torch`.

The model directory contains the code, the weights as model.safetensors, and a torch.json that names the class.
"""

from __future__ import annotations

import importlib
import json
import os
import sys
from pathlib import Path
from typing import Any

import torch
from safetensors.torch import load_model

from weir.runtime import Array, serve


class Module:
    def __init__(self, directory: Path, _settings: dict[str, str]) -> None:
        torch.set_num_threads(int(os.environ.get("WEIR_THREADS", "1")))
        self.description = json.loads((directory / "torch.json").read_text())
        sys.path.insert(0, str(directory))
        package, _, name = self.description["class"].partition(":")
        kind = getattr(importlib.import_module(package), name)
        self.module = kind(**self.description.get("arguments", {}))
        load_model(self.module, directory / "model.safetensors")  # This also restores tied weights, which the file stores only once.
        self.module.eval()

    def describe(self) -> dict[str, Any]:
        outputs = self.description.get("outputs", ["output"])
        return {"inputs": self.description["inputs"], "outputs": [{"name": name, "datatype": ""} for name in outputs]}

    def run(self, inputs: list[Array]) -> list[Array]:
        with torch.inference_mode():
            outputs = self.module(*[_argument(array) for array in inputs])
        return [output.numpy() for output in (outputs if isinstance(outputs, tuple) else (outputs,))]


def _argument(array: Array) -> Any:
    """Return an input as a tensor. PyTorch has no tensors of strings, so BYTES become nested lists."""
    return array.tolist() if array.dtype == object else torch.from_numpy(array.copy())


if __name__ == "__main__":
    serve(Module)
