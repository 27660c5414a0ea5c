"""The numerics class: the conditions under which PyTorch results are bit-for-bit reproducible."""

from __future__ import annotations

import sys

import torch

from weir.training import device


def configure(threads: int) -> None:
    """Make results depend only on the numerics class and the seed, as far as PyTorch allows."""
    torch.set_num_threads(threads)
    enable_determinism()
    torch.utils.deterministic.fill_uninitialized_memory = False  # type: ignore[attr-defined]  # Only incorrect code reads such memory.


def enable_determinism(warn_only: bool = False) -> None:
    """Enable deterministic algorithms without `torch.use_deterministic_algorithms`, which takes seconds to import the compiler."""
    if "torch._inductor" in sys.modules:
        torch.use_deterministic_algorithms(True, warn_only=warn_only)
    else:
        torch._C._set_deterministic_algorithms(True, warn_only=warn_only)


def name() -> str:
    """Return the numerics class of this process."""
    version = torch.__version__.partition("+")[0]
    capability = torch.backends.cpu.get_cpu_capability().lower()
    host = f"torch {version} cpu {capability} threads {torch.get_num_threads()}"
    return f"{host} {device.numerics}".strip()
