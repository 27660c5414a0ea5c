"""Import and instantiate the module of a training job."""

from __future__ import annotations

import importlib
import importlib.util
import inspect
import sys
from pathlib import Path
from typing import Any

import torch

from weir import embedding
from weir.training.errors import UserError
from weir.training.quantized import keep_formats
from weir.training.seeds import seed_all


def load(name: str) -> type[torch.nn.Module]:
    """Return the class for a reference such as net:Net, which is Net in net.py."""
    file, _, attribute = name.partition(":")
    path = file.removesuffix(".py").replace("/", ".")
    if not importlib.util.find_spec(path):
        files = ", ".join(sorted(found.name for found in Path.cwd().glob("*.py"))) or "none"
        raise UserError(f"{path.replace('.', '/')}.py: not found in the model's directory (available: {files})")
    if path not in sys.modules:
        seed_all(0)  # Global variables must get the same values in every process.
        torch.cuda.manual_seed_all(0)  # No device is selected yet. PyTorch defers this call until CUDA is used.
    module = importlib.import_module(path)
    kind: Any = module
    for part in attribute.split("."):
        kind = getattr(kind, part, None)
    if not (isinstance(kind, type) and issubclass(kind, torch.nn.Module)):
        available = [key for key, value in vars(module).items()
                 if isinstance(value, type) and issubclass(value, torch.nn.Module) and value.__module__ == module.__name__]  # fmt: skip
        raise UserError(
            f"{file}: no torch.nn.Module subclass named {attribute}" + (f" (available: {', '.join(available)})" if available else "")
        )
    return kind


def build(
    kind: type[torch.nn.Module], arguments: dict[str, Any], derived: dict[str, int], seed: int, *, separate_tables: bool = True
) -> torch.nn.Module:
    """Instantiate a module. `derived` has values derived from the data, for parameters that `arguments` does not set."""
    parameters = inspect.signature(kind).parameters
    has_kwargs = any(p.kind is p.VAR_KEYWORD for p in parameters.values())
    unknown = [name for name in arguments if name not in parameters and not has_kwargs]
    if unknown:
        accepted = ", ".join(name for name in parameters) or "none"
        raise UserError(f"{kind.__name__}: unknown constructor argument {unknown[0]} (available: {accepted})")
    arguments = {name: value for name, value in derived.items() if name in parameters} | arguments
    missing = [p.name for p in parameters.values()
               if p.default is p.empty and p.kind in (p.POSITIONAL_OR_KEYWORD, p.KEYWORD_ONLY) and p.name not in arguments]  # fmt: skip
    if missing:
        raise UserError(f"{kind.__name__}: missing constructor argument {missing[0]}; set it under model.arguments")
    seed_all(seed)
    with embedding.constructing(separate_tables=separate_tables):
        module = kind(**arguments)
    if problems := embedding.settle(module):
        raise UserError(problems[0])
    keep_formats(module)
    return module
