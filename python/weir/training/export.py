"""Export a module as an ONNX graph, so that Weir can serve it without Python."""

from __future__ import annotations

import inspect
import io
import math
import re
import sys
import warnings
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from importlib.util import find_spec
from typing import Any
from unittest import mock

import torch

from weir.embedding import embeddings
from weir.training.errors import UserError, brief
from weir.training.forward import expand_logits, run_forward
from weir.training.sample import Sample

# The newest ONNX opset that the exporter supports for all modules.
_OPSET = 18
# The batch size for tracing. Size 1 is special in broadcasting, so it is avoided. The graph is verified with a
# different size.
_MIN_RECORDS, _RECORDS = 2, 3


class _Function(torch.nn.Module):
    """A module's forward pass as a function of the records and of the tensors that Weir stores.

    Everything else in the module becomes a constant of the graph.
    """

    def __init__(self, module: torch.nn.Module, values: Mapping[str, torch.Tensor], outputs: int) -> None:
        super().__init__()
        self.outputs = outputs
        self._of = (module,)  # The tuple keeps the module from being registered as a submodule.
        self._buffers.update(values)  # register_buffer rejects names that contain dots.

    def forward(self, features: torch.Tensor, *embedded: torch.Tensor) -> torch.Tensor:
        return expand_logits(run_forward(self._of[0], features, embedded), self.outputs)


def network(module: torch.nn.Module, values: Mapping[str, torch.Tensor], sample: Sample, outputs: int) -> bytes:
    """Return the ONNX graph of a module with `outputs` outputs, traced on the sample.

    The graph's inputs are `features`, the rows and mask of each `weir.Embedding`, and `values` by name. Unused inputs
    may be omitted.
    """
    names, inputs = ["features"], sample.inputs(embeddings(module), min(max(sample.limit, _MIN_RECORDS), _RECORDS))
    for name, embedding in embeddings(module).items():
        names.append(name)
        if embedding.length:
            names.append(name + ".mask")
    training = [part for part in module.modules() if part.training]
    module.eval()
    try:
        return _export(_Function(module, values, outputs), names, inputs)
    except Exception as error:  # The exporter raises many exception types for unsupported operations.
        unsupported = re.search(r"operator '(?:aten::)?(\w+)'", str(error))
        raise UserError(f"ONNX has no operator for {unsupported[1]}" if unsupported else brief(error).partition("\n")[0]) from None
    finally:
        for part in training:
            part.training = True


def _unflatten(tensor: torch.Tensor, dim: int, sizes: Sequence[int]) -> torch.Tensor:
    """Replace `Tensor.unflatten`, which hides from the exporter that the batch dimension is dynamic."""
    dim %= tensor.dim()
    return tensor.reshape(*tensor.shape[:dim], *sizes, *tensor.shape[dim + 1 :])


_attention = torch.nn.functional.scaled_dot_product_attention


def _guarded_attention(
    query: torch.Tensor, key: torch.Tensor, value: torch.Tensor, attn_mask: torch.Tensor | None = None, *args: Any, **kwargs: Any
) -> torch.Tensor:
    """Replace `scaled_dot_product_attention`, whose graph gives NaN instead of 0 if an additive mask hides all keys."""
    result = _attention(query, key, value, attn_mask, *args, **kwargs)
    if attn_mask is None or not attn_mask.is_floating_point():
        return result
    return result.masked_fill(attn_mask.amax(-1, keepdim=True) == -math.inf, 0)


def _export(function: _Function, names: Sequence[str], inputs: Sequence[torch.Tensor]) -> bytes:
    """Call the TorchScript exporter, which takes 0.1 s and needs no other package. The newer exporter takes 10 s."""
    file = io.BytesIO()
    # Early releases of PyTorch have no such argument, and always use the TorchScript exporter.
    exporter: dict[str, Any] = {"dynamo": False} if "dynamo" in inspect.signature(torch.onnx.export).parameters else {}
    # On failure, the exporter prints the whole graph.
    no_graph_dump = mock.patch.object(torch._C, "_jit_is_onnx_log_enabled", None, create=True)
    dynamic_unflatten = mock.patch.object(torch.Tensor, "unflatten", _unflatten)
    guarded = mock.patch.object(torch.nn.functional, "scaled_dot_product_attention", _guarded_attention)
    with _without_onnx_package(), no_graph_dump, dynamic_unflatten, guarded, warnings.catch_warnings(), torch.random.fork_rng(devices=[]):
        warnings.simplefilter("ignore")  # The warnings concern the exporter itself, and shapes that the module inspects.
        torch.onnx.export(
            function,
            tuple(inputs),
            file,  # type: ignore[arg-type]  # The TorchScript exporter also accepts a file object.
            opset_version=_OPSET,
            input_names=list(names),
            output_names=["outputs"],
            dynamic_axes={name: {0: "records"} for name in [*names, "outputs"]},
            # All model versions share the graph, so parameters must not be embedded, folded or deduplicated.
            export_params=False,
            keep_initializers_as_inputs=True,
            do_constant_folding=False,
            training=torch.onnx.TrainingMode.PRESERVE,
            **exporter,
        )
    return file.getvalue()


@contextmanager
def _without_onnx_package() -> Iterator[None]:
    """Let the exporter run without the onnx package, which it needs only for custom operators and which takes 1 s to import."""
    if "onnxscript" in sys.modules:
        yield
        return
    package = "torch.onnx._internal.torchscript_exporter"
    if find_spec(package) is None:  # PyTorch 2.8 or older
        package = "torch.onnx._internal"
    with mock.patch(f"{package}.onnx_proto_utils._add_onnxscript_fn", lambda graph, _: graph):
        yield
