"""Train a module with the methods `query` and `item`, whose vectors the worker compares for a catalog."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Final

import torch
from torch.nn import functional

from weir._task import messages
from weir.declare import declaration
from weir.embedding import Embedding, describe, embeddings, ignored_requests
from weir.training import device, export, numerics
from weir.training.errors import UserError, refuse_mistakes
from weir.training.forward import run_forward
from weir.training.hidden import HiddenState, generator_states
from weir.training.load import build, load
from weir.training.memory import Regions
from weir.training.sample import Sample
from weir.training.sanity import allow_nondeterminism
from weir.training.seeds import seed_all
from weir.training.unregistered import unregistered_layers, untrained_layers
from weir.training.unsaved import UnsavedState, reset_buffers
from weir.training.values import Values

_NAMES: Final = ("query", "item")


class _Tower(torch.nn.Module):
    """One method of a module, as a module whose only parts are some of the embeddings."""

    def __init__(self, module: torch.nn.Module, name: str, used: Mapping[str, Embedding]) -> None:
        super().__init__()
        self._of, self._name = (module,), name  # The tuple keeps the module from being registered as a submodule.
        self._modules.update(used)  # add_module rejects names that contain dots.

    def forward(self, features: torch.Tensor) -> torch.Tensor:
        vectors = getattr(self._of[0], self._name)(features)
        if not isinstance(vectors, torch.Tensor) or vectors.dim() != 2:
            raise UserError(f"{self._name}() must return a tensor of the shape [records, size]")
        return vectors


@contextmanager
def _calls(parts: Mapping[str, Embedding]) -> Iterator[dict[str, Embedding]]:
    """Collect the embeddings that are called within the context."""
    called: dict[str, Embedding] = {}
    hooks = [part.register_forward_hook(lambda part, *_: called.update({part.name: part})) for part in parts.values()]
    try:
        yield called
    finally:
        for hook in hooks:
            hook.remove()


class PairStep:
    """Views of a gradient request's tensors in shared memory; see Pairs in Go's package retrieval."""

    def __init__(self, request: messages.PairRequest, regions: Regions) -> None:
        self.parameters, self.result = regions.values(request["parameters"]), regions.values(request["result"])
        self.inputs = {name: [regions.tensor(part) for part in request[name]["inputs"]] for name in _NAMES}
        self.rows = [
            (part.requires_grad_(), regions.values(region).view(part.shape))
            for name in _NAMES
            for part, region in zip(self.inputs[name][1:], request[name].get("input_gradients") or [], strict=True)
            if region
        ]
        self.arrays = {name: regions.tensor(request[name]) for name in ("candidates", "offsets", "positives", "weights") if name in request}
        self.softmax = request["softmax"]

    def loss(self, queries: torch.Tensor, items: torch.Tensor) -> torch.Tensor:
        """Return the loss summed over the queries."""
        arrays = {name: array.to(queries.device) for name, array in self.arrays.items()}
        offsets, positives = arrays["offsets"], arrays["positives"].long()[:, None]
        if "candidates" in arrays:
            scores = (functional.embedding(arrays["candidates"].long(), items) * queries[:, None]).sum(2)
        else:
            scores = queries @ items.T
        is_positive = torch.arange(scores.shape[1], device=scores.device) == positives
        if self.softmax:
            losses = -torch.where(is_positive, (scores + offsets).log_softmax(1), 0).sum(1)
        else:
            is_negative = offsets.isfinite() & ~is_positive
            margins = (scores * is_positive).sum(1, keepdim=True) - scores
            losses = (functional.softplus(-margins) * is_negative).sum(1) / is_negative.sum(1).clamp(min=1)
        return (losses * arrays["weights"] if "weights" in arrays else losses).sum()


class TowerModule:
    """A two-tower module that a worker trains."""

    def __init__(self, request: messages.DescribeRequest, descriptor: int) -> None:
        self.request, self.regions = request, Regions(descriptor)
        numerics.configure(request["threads"])
        kind = load(request["class"])
        device.select(request.get("device", ""), keeps_tf32=request.get("keeps_tf32", False))
        derived = {"inputs": request["features"], "item_inputs": request["towers"]["item_features"]}
        arguments, separate_tables = request.get("arguments") or {}, request.get("separate_tables", False)
        self.module = build(kind, arguments, derived, request["seed"], separate_tables=separate_tables)
        self._check_methods(kind)
        if device.current is not None:
            self.module.to(device.current)
        self.hidden = HiddenState(self.module) if request.get("hidden") else None
        self.unsaved = UnsavedState(self.hidden) if self.hidden else None
        self.embeddings = embeddings(self.module)
        items: messages.Sample = {"records": 3, "features": [0.5] * 3 * derived["item_inputs"], "targets": [1] * 3}
        self.samples = {"query": Sample(request), "item": Sample({"sample": items, "features": derived["item_inputs"], "classes": 0})}
        self.towers: dict[str, _Tower] = {}
        generators = generator_states()
        self.size = self._find_towers()
        self.has_drawn = generator_states() != generators
        self.selected = "query"
        self.values = Values(self.module)
        if not self.values.trainable:
            raise UserError(f"{kind.__name__} has no parameters besides its embeddings; add a layer, or use 'factors' without a module")

    def _check_methods(self, kind: type) -> None:
        for name in _NAMES:
            if isinstance(method := getattr(self.module, name, None), torch.nn.Module) or not callable(method):
                raise UserError(f"a model with a catalog needs the methods query(self, x) and item(self, x); add {name} to {kind.__name__}")
        if declaration(kind).loss or any(hasattr(self.module, name) for name in ("loss", "prepare", "finish")):
            raise UserError("a model with a catalog cannot define loss, prepare or finish; set model.loss to softmax or ranking")
        if any(isinstance(part, torch.nn.modules.batchnorm._BatchNorm) for part in self.module.modules()):
            raise UserError("batch normalization cannot be used with a catalog, because sampling would bias its statistics; use LayerNorm")

    def _find_towers(self) -> int:
        """Find the embeddings that each method uses, and return the size of the vectors."""
        self.module.eval()
        sizes: list[int] = []
        for name in _NAMES:
            features, *embedded = self.samples[name].inputs(self.embeddings)
            with torch.no_grad(), _calls(self.embeddings) as called:
                sizes.append(run_forward(_Tower(self.module, name, self.embeddings), features, embedded).shape[1])
            self.towers[name] = _Tower(self.module, name, called)
        for name in self.embeddings:
            if sum(name in embeddings(tower) for tower in self.towers.values()) != 1:
                raise UserError(f"embedding {name} must be used by either query() or item(); to share rows, add a category with 'as'")
        if sizes[0] != sizes[1]:
            raise UserError(f"query() returns {sizes[0]} values per record, but item() returns {sizes[1]}; give both the same size")
        return sizes[0]

    def _is_deterministic(self) -> bool:
        """Compute a gradient, and report whether PyTorch has deterministic implementations of all its operations."""
        self.module.train()
        try:
            for name, tower in self.towers.items():
                features, *embedded = self.samples[name].inputs(embeddings(tower))
                if (total := run_forward(tower, features, embedded).sum()).requires_grad:
                    total.backward()
        except RuntimeError as error:
            if "deterministic" not in str(error):
                raise
            allow_nondeterminism()
            return False
        return True

    def describe(self) -> messages.Description:
        """Describe the module to the worker, and write its initial values to the shared memory."""
        tensors = self.values.all()
        self.regions.local.write([tensor.detach().to("cpu", torch.float32, copy=True) for tensor in tensors.values()])
        notes = unregistered_layers(self.module)
        if not (repeatable := self._is_deterministic()):
            notes.append("this training job is not bit-for-bit reproducible, because the module uses a nondeterministic operation")
        refuse_mistakes(self.request, ignored_requests(self.embeddings) + untrained_layers(self.module))
        if self.unsaved:
            self.unsaved.begin_training()
        return {
            "tensors": [{"name": name, "shape": list(tensor.shape)} for name, tensor in tensors.items()],
            "averages": sum(tensor.numel() for tensor in self.values.averages.values()),
            "embeddings": describe(self.embeddings),
            "item_embeddings": list(embeddings(self.towers["item"])),
            "vector": self.size,
            "numerics": numerics.name(),
            "repeatable": repeatable,
            "notes": notes,
            # A tower that draws random numbers for its outputs is rejected, so draws is always false.
            "hidden": self.hidden.describe(has_drawn=self.has_drawn, draws=False) if self.hidden else None,
        }

    def _vectors(self, name: str, inputs: Sequence[torch.Tensor]) -> torch.Tensor:
        return run_forward(self.towers[name], inputs[0], inputs[1:])

    def step(self, request: messages.PairRequest) -> PairStep:
        """Resolve the tensors that a gradient request refers to."""
        return PairStep(request, self.regions)

    def gradient(self, step: PairStep, seed: int, _number: int | None = None) -> float:
        """Write the gradient of the summed loss and return that loss."""
        self.values.load(step.parameters)
        self.values.clear_gradients()
        for part, _ in step.rows:
            part.grad = None
        seed_all(seed)
        self.module.train()
        queries, items = (self._vectors(name, step.inputs[name]) for name in _NAMES)
        loss = step.loss(queries, items)
        loss.backward()
        self.values.write_gradients(step.parameters, step.result, len(queries))
        for part, destination in step.rows:
            if part.grad is None:
                destination.zero_()
            else:
                destination.copy_(part.grad)
        return float(loss.item())

    def explain_nonfinite(self, _step: PairStep, _seed: int) -> str:
        """Return no explanation, so that the worker names the usual causes."""
        return ""

    def write_outputs(self, request: messages.OutputsRequest) -> None:
        """Write the vectors of the selected tower for a batch."""
        self.values.load(self.regions.values(request["parameters"]))
        self.module.eval()
        with torch.inference_mode():
            vectors = self._vectors(self.selected, [self.regions.tensor(part) for part in request["inputs"]])
            self.regions.values(request["result"]).copy_(vectors.reshape(-1))

    def resets(self, request: messages.ResetsRequest) -> list[str]:
        """Return the buffers that calls have changed, and whose reset changes a vector."""

        def call() -> torch.Tensor:
            return torch.cat([self._vectors(name, self.samples[name].inputs(embeddings(self.towers[name]))) for name in _NAMES])

        parameters = self.regions.values(request["parameters"])
        return reset_buffers(self.module, self.values.were_reset, lambda: self.values.load(parameters), call)

    def network(self) -> messages.ByteCount:
        """Write the ONNX graph of the selected tower to the shared memory."""
        self.module.eval()
        graph = export.network(self.towers[self.selected].eval(), self.values.all(), self.samples[self.selected], self.size)
        self.regions.local.write_bytes(graph)
        return {"bytes": len(graph)}
