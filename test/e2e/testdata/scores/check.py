"""Evaluate a saved model from its file alone."""

import sys
from pathlib import Path

import safetensors.torch
import torch
import weir
from problem import VALIDATION

directory = Path(sys.argv[1])
path = next(path for name in ("model.safetensors", "best.ckpt", "best.pt", "last.ckpt", "last.pt") if (path := directory / name).exists())
saved = safetensors.torch.load_file(path) if path.suffix == ".safetensors" else torch.load(path, weights_only=False)
saved = saved.get("state_dict", saved)
x, y = VALIDATION
weir.output(loss=(x @ saved["linear.weight"].float()[0] + saved["linear.bias"].float() - y).square().mean().item())
