"""Measure the numerics class of this process: a digest of a few small computations, which differs between kernels.

It uses no random generator and changes no setting. Processes of different releases compare their digests, so a change to
the computations needs a new `VERSION`.
"""

from __future__ import annotations

import contextlib
import ctypes
import hashlib
import os
import platform
import re
import sys
from collections.abc import Iterator
from pathlib import Path

import torch
from torch.nn import functional

VERSION = 1

# The rows, inner size and columns of matrix products. Libraries have other kernels for vectors and for small matrices, and
# divide a long inner dimension into blocks.
_PRODUCTS = ((1, 301, 37), (7, 19, 5), (33, 1031, 35), (97, 67, 181))
_VALUES = 1 << 16
_CORE_NAME_FUNCTIONS = ("openblas_get_corename", "openblas_get_corename64_", "scipy_openblas_get_corename64_")


def measure(device: torch.device | None = None) -> dict[str, str | int] | None:
    """Return the digest for a device, by default the CPU, and a description of what has computed it.

    The result is None if the device cannot compute the probe, which must not stop a job that does not need its operations.
    """
    device = device or torch.device("cpu")
    digest = hashlib.sha256()
    try:
        with torch.no_grad(), torch.autocast("cuda" if device.type == "cuda" else "cpu", enabled=False):
            values = _values()
            for result in _torch_results(values.to(device)):
                on_host = result.cpu().contiguous()
                digest.update(ctypes.string_at(on_host.data_ptr(), on_host.nbytes))
            for content in _numpy_results(values):
                digest.update(content)
    except RuntimeError:
        return None
    return {"version": VERSION, "digest": digest.hexdigest()[:16], "description": _describe(device)}


def _values() -> torch.Tensor:
    """Return irregular numbers between -1 and 1. No operation rounds, so they are the same on every machine."""
    index = torch.arange(_VALUES, dtype=torch.int64, device="cpu")
    scrambled = (index * index * 40503 + index * 2654435761) & ((1 << 24) - 1)
    return scrambled.to(torch.float32) / (1 << 23) - 1


def _factors(values: torch.Tensor) -> Iterator[tuple[torch.Tensor, torch.Tensor]]:
    for rows, inner, columns in _PRODUCTS:
        left, right = values[: rows * inner].view(rows, inner), values[-inner * columns :]
        yield left, right.view(inner, columns)
        yield left, right.view(columns, inner).T  # as in a linear layer


def _torch_results(values: torch.Tensor) -> Iterator[torch.Tensor]:
    for left, right in _factors(values):
        yield left @ right
    matrix = 4 * values[: 7 * 301].view(7, 301)
    yield matrix.double() @ matrix.double().T
    if not (values.is_cuda and torch.backends.cudnn.benchmark):  # cuDNN would select an algorithm by timing.
        yield functional.conv2d(values[: 2 * 16 * 81].view(2, 16, 9, 9), values[-16 * 16 * 25 :].view(16, 16, 5, 5))
    yield from (matrix.sum(0), matrix.sum(1), matrix.softmax(1), functional.layer_norm(matrix, [301]))
    yield from (matrix.exp(), matrix.tanh(), matrix.sigmoid(), matrix.sin(), matrix.erf(), matrix.abs().log1p())


def _numpy_results(values: torch.Tensor) -> Iterator[bytes]:
    """NumPy may have its own BLAS library."""
    if (numpy := sys.modules.get("numpy")) is None:
        return
    for left, right in _factors(values):
        yield (left.numpy() @ right.numpy()).tobytes()
    row = values[:301].numpy()
    for result in numpy.exp(row), numpy.exp(row.astype("float64")), numpy.log1p(row * row):
        yield result.tobytes()


def _describe(device: torch.device) -> str:
    """Name what most often explains a difference, as in "torch 2.13.0 avx2, OpenBLAS Haswell, AMD EPYC 7B13"."""
    parts = [f"torch {torch.__version__} {torch.backends.cpu.get_cpu_capability().lower()}"]
    if torch.backends.mkl.is_available():
        parts.append(f"MKL {os.environ.get('MKL_CBWR', 'AUTO')}")
    parts += sorted({f"OpenBLAS {core}" for core in _openblas_cores()})
    parts.append(_processor())
    if device.type == "cuda":
        parts.append(torch.cuda.get_device_name(device))
    return ", ".join(parts)


def _openblas_cores() -> Iterator[str]:
    """Yield the kernels that each loaded copy of OpenBLAS has selected. Only Linux lists the copies."""
    with contextlib.suppress(OSError):
        mappings = Path("/proc/self/maps").read_text(encoding="utf-8", errors="replace").splitlines()
        paths = {line.split(maxsplit=5)[-1] for line in mappings if "openblas" in line}
        for path in paths:
            if "openblas" not in Path(path).name:
                continue
            library = ctypes.CDLL(path, os.RTLD_NOLOAD)
            for name in _CORE_NAME_FUNCTIONS:
                if function := getattr(library, name, None):
                    function.restype = ctypes.c_char_p
                    yield function().decode()


def _processor() -> str:
    with contextlib.suppress(OSError), Path("/proc/cpuinfo").open(encoding="utf-8", errors="replace") as file:
        if found := re.search(r"^(?:model name\s*: (.+)|CPU part\s*: (.+))$", file.read(1024), re.MULTILINE):
            return found[1] or f"{platform.machine()} part {found[2]}"
    return platform.machine()
