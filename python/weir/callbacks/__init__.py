"""Callbacks that commit the checkpoints of a training framework and report its metrics.

Each is imported on first access, so only its own framework must be installed.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from weir.callbacks.lightning import LightningCallback as LightningCallback
    from weir.callbacks.trainer import TrainerCallback as TrainerCallback

_MODULES = {"LightningCallback": "lightning", "TrainerCallback": "trainer"}
__all__ = ["LightningCallback", "TrainerCallback"]


def __getattr__(name: str) -> Any:
    if name not in _MODULES:
        raise AttributeError(f"module 'weir.callbacks' has no attribute {name!r}")
    return getattr(import_module(f"weir.callbacks.{_MODULES[name]}"), name)
