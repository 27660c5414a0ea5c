"""Describe what decides the order in which NCCL sums, apart from the hardware."""

from __future__ import annotations

import contextlib
import os

import torch
import torch.distributed as dist

# Other variables name the devices of one node, or control logs and timeouts.
_SETTINGS = (
    *("ALGO", "PROTO", "BUFFSIZE", "NTHREADS", "MIN_NCHANNELS", "MAX_NCHANNELS", "MIN_CTAS", "MAX_CTAS", "TUNER_PLUGIN"),
    *("COLLNET_ENABLE", "NVLS_ENABLE", "CROSS_NIC", "IB_DISABLE", "P2P_DISABLE", "P2P_LEVEL", "SHM_DISABLE"),
)
_MAX_LENGTH = 400  # The agent skips long lines.


def describe() -> str:
    """Return NCCL's version and settings, or "" if the script does not use it."""
    if not dist.is_available() or not dist.is_initialized() or "nccl" not in dist.get_backend_config():
        return ""
    version = "unknown"
    with contextlib.suppress(AttributeError, RuntimeError):
        version = ".".join(map(str, torch.cuda.nccl.version()))
    settings = [f"NCCL_{name}={value}" for name in _SETTINGS if (value := os.environ.get(f"NCCL_{name}"))]
    return " ".join([version, *settings])[:_MAX_LENGTH]
