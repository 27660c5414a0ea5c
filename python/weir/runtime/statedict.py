"""Run a module of which only the class, the arguments and a file with its `state_dict` are known."""

from __future__ import annotations

import contextlib
import importlib
import pickle
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import torch
from safetensors.torch import load_file
from torch import nn
from torch.optim.optimizer import register_optimizer_step_pre_hook

from weir._task import messages
from weir.training.errors import brief

_WRAPPERS = ("module", "_orig_mod")  # of DistributedDataParallel and torch.compile
_SIZES = (28, 32, 64, 96, 128, 224, 256, 8, 16, 48)  # of images and sequences, for a module that accepts only one
_ADVICE = "check the class, and pass the arguments of its constructor with --arguments, or with 'arguments' in an export step"
_MAX_RECORD_VALUES = 200_000  # Two such records fit into a model's verification records.


def import_class(path: str, *, may_train: bool) -> Any:
    """Return a class such as net:Net. Importing the script that defines it could train the model again."""
    module, _, name = path.partition(":")
    hook = register_optimizer_step_pre_hook(lambda *_: None if may_train else sys.exit())
    try:
        return getattr(importlib.import_module(module), name)
    except SystemExit:
        raise ImportError(f'importing {module} runs a script; move {name} to its own file, or use if __name__ == "__main__"') from None
    finally:
        hook.remove()


def imported_modules(directory: Path) -> list[str]:
    """Return the top-level modules and packages that were imported from a directory."""
    return [path.name for path in directory.iterdir() if path.name.removesuffix(".py") in sys.modules]


def load(module: nn.Module, content: object) -> None:
    """Load the one state dict in a file's content that fits a module."""
    own = module.state_dict(keep_vars=True)
    names = {_unwrapped(name): name for name in own}
    candidates = dict(_state_dicts(content, ""))
    matches = {place: state for place, state in candidates.items() if state.keys() <= names.keys()}
    if len(matches) > 1:
        raise ValueError(f"the file has several state dicts for the module: {', '.join(matches)}; save the one to serve")
    if not matches:
        keys = max(candidates.values(), key=len, default={}).keys() - names.keys()
        if not keys:
            raise ValueError("the file has no state dict")
        raise ValueError(f"the module has no {min(keys)}; {_advice_for(min(keys), own)}")
    (state,) = matches.values()
    try:
        missing = module.load_state_dict({names[name]: value for name, value in state.items()}, strict=False).missing_keys
    except RuntimeError as error:  # It has a heading, and a line for each tensor.
        first = " ".join(line.strip() for line in str(error).splitlines()[:2])
        raise ValueError(f"{first.rstrip('.')}; {_ADVICE}") from None
    loaded = {id(own[names[name]]) for name in state}  # safetensors stores tied weights once.
    if untied := [name for name in missing if id(own[name]) not in loaded]:
        raise ValueError(f"the state dict lacks {untied[0]}; {_ADVICE}")


def _advice_for(key: str, names: Iterable[str]) -> str:
    """Return what to do about a key of the file that is not among a module's names."""
    for name in names:
        if name.endswith("." + key):
            part = name.removesuffix("." + key)
            return f"the file has the weights of its part {part}, so assign only that part to self.module, as examples/wrapped/encoder does"
    return _ADVICE


def fits(content: Mapping[Any, Any], module: nn.Module) -> bool:
    """Report whether a dictionary is itself a state dict of a module."""
    return {_unwrapped(str(name)) for name in content} <= set(map(_unwrapped, module.state_dict()))


def contains(content: object, module: nn.Module) -> bool:
    """Report whether a part of a checkpoint is or holds a state dict of a module."""
    return any(fits(state, module) for _, state in _state_dicts(content, ""))


def read(path: Path) -> object:
    """Return the content of a file, without running its code."""
    if path.suffix == ".safetensors":
        return load_file(path)
    if torch.__version__ < "2.6":  # It compares as a version.
        raise ValueError("before version 2.6, PyTorch cannot load this file safely; upgrade it, or save the weights with safetensors")
    try:
        return torch.load(path, map_location="cpu", weights_only=True)
    except pickle.UnpicklingError:
        raise ValueError("the file is damaged, or has objects whose loading would run code; save only model.state_dict()") from None


def _state_dicts(content: object, place: str) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield the dictionaries with tensors in a checkpoint, by their keys."""
    if isinstance(content, Mapping):
        if any(isinstance(value, torch.Tensor) for value in content.values()):
            yield place, {_unwrapped(str(name)): value for name, value in content.items()}
        for key, value in content.items():
            yield from _state_dicts(value, f"{place}[{key!r}]")


def _unwrapped(name: str) -> str:
    return ".".join(part for part in name.split(".") if part not in _WRAPPERS)


def infer_input(module: nn.Module) -> tuple[messages.Port, torch.Tensor]:
    """Return the input that the module's first layer suggests, and two synthetic records that the module accepts."""
    problem = "it has no linear, convolutional, recurrent or embedding layer"
    for dtype, shape in _shapes(module):
        for size in _SIZES if -1 in shape else _SIZES[:1]:
            records = _records(dtype, shape, size)
            try:
                call(module, records)
            except Exception as error:  # The guess is wrong.
                problem = brief(error)
                continue
            accepted = list(records.shape[1:])
            with contextlib.suppress(Exception):
                call(module, _records(dtype, shape, size // 2 if dtype is torch.int64 else 2 * size))
                accepted = shape
            return {"name": "x", "datatype": "INT64" if dtype is torch.int64 else "FP32", "shape": accepted}, records
    raise ValueError(f"cannot infer the module's input ({problem}); declare it in a torch.json, as docs/guides/plugins.md describes")


def _shapes(module: nn.Module) -> list[tuple[torch.dtype, list[int]]]:
    for layer in module.modules():
        if isinstance(layer, nn.Linear):
            return [(torch.float32, [layer.in_features]), (torch.float32, [-1, layer.in_features])]
        if isinstance(layer, (nn.Conv1d, nn.Conv2d)):
            return [(torch.float32, [layer.in_channels, *(-1 for _ in layer.kernel_size)])]
        if isinstance(layer, nn.RNNBase):
            return [(torch.float32, [-1, layer.input_size])]
        if isinstance(layer, (nn.Embedding, nn.EmbeddingBag)):
            return [(torch.int64, [-1])]
    return []


def _records(dtype: torch.dtype, shape: Sequence[int], size: int) -> torch.Tensor:
    sizes = [2, *(size if n < 0 else n for n in shape)]
    values = torch.randint(0, 9, sizes, generator=torch.Generator().manual_seed(0))
    return values % 2 if dtype is torch.int64 else values / 4 - 1


def call(module: nn.Module, records: torch.Tensor) -> torch.Tensor:
    """Return a module's outputs for some records."""
    with torch.no_grad():
        outputs = module(records.clone())
    if not isinstance(outputs, torch.Tensor) or outputs.shape[:1] != records.shape[:1]:
        raise TypeError("it does not return a tensor with one row per record")
    return outputs


def returns_logits(module: nn.Module, records: torch.Tensor) -> bool:
    """Report whether a classifier returns several scores per record that are not probabilities."""
    scores = call(module, records).float()
    return scores.ndim == 2 and scores.shape[1] > 1 and bool(scores.min() < 0 or (scores.sum(1) - 1).abs().max() > 1e-3)


def verification(module: nn.Module, records: torch.Tensor) -> dict[str, Any] | None:
    """Return what the module predicts in this process. Another one differs if the state dict lacks a random constant."""
    outputs = call(module, records)
    if not outputs.is_floating_point() or not outputs.isfinite().all() or records[0].numel() + 4 * outputs[0].numel() > _MAX_RECORD_VALUES:
        return None
    are_columns = records.ndim == 2 and records.is_floating_point()  # They may get names, and so become separate inputs.
    inputs = (records if are_columns else records.unsqueeze(1)).tolist()
    return {"records": [{"inputs": x, "prediction": y.flatten().tolist()} for x, y in zip(inputs, outputs, strict=True)]}
