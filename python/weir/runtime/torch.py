"""Run imported PyTorch models: `python -m weir.runtime.torch`.

The model directory contains the code, the weights, and a torch.json that names the class.
"""

from __future__ import annotations

import itertools
import json
import os
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np
import torch
from safetensors.torch import load_model

from weir._task import messages
from weir.runtime import Array, Refusal, saved, serve, statedict
from weir.runtime.checkpoint import Checkpoint
from weir.startup import weir_editable
from weir.training import processing
from weir.training.errors import brief
from weir.training.provenance import Provenance

METHODS = "methods"  # foreign.MethodsSetting in Go
WEIGHTS = "weights"  # foreign.WeightsSetting
_NAMED_SETTINGS = (METHODS, WEIGHTS, saved.SETTING)  # All other settings are digests of files.
_MANIFEST_KEYS = ("class", "arguments", "inputs", "outputs", "classifier", WEIGHTS)


class Module:
    def __init__(self, directory: Path, settings: dict[str, str]) -> None:
        """Load a model. `settings` is what `describe` returned when it was registered, and is empty at registration."""
        torch.set_num_threads(int(os.environ.get("WEIR_THREADS", "1")))
        self.manifest = json.loads((directory / "torch.json").read_text())
        self.outputs: list[str] = self.manifest.get("outputs", ["output"])
        sys.path.insert(0, str(directory))
        weir_editable.install(str(directory))
        provenance = Provenance(directory)
        self.directory = directory
        self.weights = self.manifest.get(WEIGHTS) if not (directory / "model.safetensors").exists() else None
        kind = statedict.import_class(self.manifest["class"], may_train=not self.weights)
        self.report = saved.Report(settings)
        self._check_manifest()
        arguments = self.manifest.get("arguments", {})
        checkpoint = Checkpoint(directory / self.weights, kind, arguments, self.report) if self.weights else None
        self.module = checkpoint.build() if checkpoint else kind(**arguments)
        self.files = provenance.seal(self.module)
        provenance.stop()
        if changed := [name for name, digest in settings.items() if name not in _NAMED_SETTINGS and self.files.get(name) != digest]:
            raise ValueError(f"{changed[0]} has changed since the model was registered; pin its revision, and push the model again")
        if checkpoint:
            statedict.load(self.module, checkpoint.content)
        else:
            load_model(self.module, directory / "model.safetensors")  # This also restores tied weights, which the file stores only once.
        self.module.eval()
        detected = itertools.compress(("prepare", "finish"), processing.methods_of(self.module))
        self.methods = settings[METHODS].split() if METHODS in settings else list(detected)
        self.verification: dict[str, Any] | None = None
        if checkpoint and "inputs" in self.manifest:
            checkpoint.check(self.module, None)
        elif checkpoint:
            port, records = statedict.infer_input(self.module)
            checkpoint.check(self.module, records)
            self._use_input(port, records)

    def _check_manifest(self) -> None:
        unknown = [f"{key} in torch.json" for key in self.manifest if key not in _MANIFEST_KEYS]
        self.report.unchecked(unknown, f"knows only the keys {', '.join(_MANIFEST_KEYS)}", "correct or remove the others")
        if self.manifest.get(WEIGHTS) not in (None, self.weights, "model.safetensors"):
            self.report.unchecked(["weights in torch.json"], "loads model.safetensors instead", "remove one of them")

    def _use_input(self, port: messages.Port, records: torch.Tensor) -> None:
        self.manifest["inputs"] = [port]
        self.methods = []
        if self.manifest.get("classifier") and statedict.returns_logits(self.module, records):
            self.module = torch.nn.Sequential(self.module, torch.nn.Softmax(1))
        self.verification = statedict.verification(self.module, records)

    def describe(self) -> messages.LoadResponse:
        outputs: list[messages.Port] = [{"name": name, "datatype": ""} for name in self.outputs]
        settings = self.files | ({METHODS: " ".join(self.methods)} if self.methods else {})
        description: messages.LoadResponse = {"inputs": self.manifest["inputs"], "outputs": outputs, "settings": settings}
        if self.weights:
            settings[WEIGHTS] = self.weights
            description["modules"] = statedict.imported_modules(self.directory)
        if self.verification:
            description["verification"] = self.verification
        return self.report.add_to(description)

    def run(self, inputs: list[Array]) -> list[Array]:
        arguments = [_argument(array) for array in inputs]
        with torch.inference_mode():
            outputs = processing.forward(self.module, self._prepare(arguments)) if "prepare" in self.methods else self.module(*arguments)
            if "finish" in self.methods:
                outputs = self.module.finish(outputs)
        if isinstance(outputs, Mapping):
            if missing := [name for name in self.outputs if name not in outputs]:
                raise ValueError(f"the model returns no {missing[0]!r}; list some of {list(outputs)} under 'outputs' in torch.json")
            outputs = tuple(outputs[name] for name in self.outputs)
        return [_array(output) for output in (outputs if isinstance(outputs, tuple) else (outputs,))]

    def _prepare(self, arguments: list[Any]) -> Any:
        records = {port["name"]: argument for port, argument in zip(self.manifest["inputs"], arguments, strict=True)}
        try:
            return self.module.prepare(records, False)
        except Exception as error:  # The model passed a test when it was registered, so this request must be the cause.
            raise Refusal(f"prepare failed: {brief(error)}") from error


def _argument(array: Array) -> object:
    """Return an input as a tensor. PyTorch has no tensors of strings, so BYTES become nested lists."""
    return array.tolist() if array.dtype == object else torch.from_numpy(array.copy())


def _array(output: Any) -> Array:
    """Return a tensor, an array, or nested lists of numbers or strings as an array."""
    if isinstance(output, torch.Tensor):
        output = (output.float() if output.dtype is torch.bfloat16 else output).numpy()
    array = np.asarray(output)
    return np.array(output, object) if array.dtype.kind in "SU" else array  # Fixed-width strings lose trailing zero bytes.


if __name__ == "__main__":
    serve(Module)
