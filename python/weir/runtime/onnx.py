"""Run ONNX models with onnxruntime: `python -m weir.runtime.onnx`."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

import numpy as np
import onnxruntime
from onnxruntime.capi.onnxruntime_pybind11_state import Fail, InvalidArgument, RuntimeException

from weir._task import messages
from weir.runtime import Array, Refusal, serve

# The protocol's datatype for each onnxruntime tensor type.
TYPES = {
    "float": "FP32", "double": "FP64", "float16": "FP16", "string": "BYTES", "bool": "BOOL",
    "int8": "INT8", "int16": "INT16", "int32": "INT32", "int64": "INT64",
    "uint8": "UINT8", "uint16": "UINT16", "uint32": "UINT32", "uint64": "UINT64",
}  # fmt: skip


class Graph:
    def __init__(self, directory: Path, _settings: dict[str, str]) -> None:
        options = onnxruntime.SessionOptions()
        options.intra_op_num_threads = int(os.environ.get("WEIR_THREADS", "1"))
        self.session = onnxruntime.InferenceSession(directory / "model.onnx", options)
        self.inputs = [tensor.name for tensor in self.session.get_inputs()]

    def describe(self) -> messages.LoadResponse:
        inputs = self.session.get_inputs()
        sizes = [tensor.shape[0] for tensor in inputs if tensor.shape and isinstance(tensor.shape[0], int)]
        return {
            "inputs": [describe(tensor) for tensor in inputs],
            "outputs": [describe(tensor) for tensor in self.session.get_outputs()],
            "records": sizes[0] if sizes else 0,
        }

    def run(self, inputs: list[Array]) -> list[Array]:
        try:
            outputs = self.session.run(None, dict(zip(self.inputs, inputs, strict=True)))
        except (InvalidArgument, Fail, RuntimeException) as error:
            # The model passed a test request when it was registered, so this request's values must be the cause.
            raise Refusal(str(error)) from error
        return [rows(output) if isinstance(output, list) else output for output in outputs]


def rows(mappings: list[dict[Any, float]]) -> Array:
    """Convert a scikit-learn classifier's output, one class-to-probability mapping per record, to a matrix."""
    return np.array([[*mapping.values()] for mapping in mappings], np.float32)


def describe(tensor: Any) -> messages.Port:
    name = tensor.type.removeprefix("tensor(").removesuffix(")")
    shape = [size if isinstance(size, int) else -1 for size in (tensor.shape or [])[1:]]
    return {"name": tensor.name, "datatype": TYPES.get(name, ""), "shape": shape}


if __name__ == "__main__":
    serve(Graph)
