"""What a save must do for the state that GPUs hold."""

from __future__ import annotations

from collections.abc import Mapping

import torch

from weir.reproducible import agent


def synchronize() -> None:
    """Wait for all streams of the GPUs that hold tensors. A copy waits only for its own, while a side stream may be writing."""
    for index in range(torch.cuda.device_count() if torch.cuda.is_initialized() else 0):
        if torch.cuda.memory_allocated(index) > 0:  # Otherwise the call would create a context there.
            torch.cuda.synchronize(index)


def warn_of_hidden_state(modules: Mapping[str, torch.nn.Module]) -> None:
    """Warn of a module whose random state no API exposes. `modules` has all of them by their path."""
    for path, module in modules.items():
        has_dropout = isinstance(module, torch.nn.RNNBase) and module.dropout > 0 and module.num_layers > 1
        if has_dropout and torch.backends.cudnn.enabled and any(parameter.is_cuda for parameter in module.parameters()):
            agent.nondeterminism.add("cuDNN keeps the dropout state of an RNN to itself")
            agent.warn(
                f"cuDNN keeps the dropout state of {path.removeprefix('__main__.')} to itself, so a restart can change the result; "
                "use single layers with torch.nn.Dropout between them"
            )
            return
