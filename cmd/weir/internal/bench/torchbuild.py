"""Print the build of PyTorch that a peer uses, such as "2.13.0, MKL, AVX512"."""

import re

import torch

if __name__ == "__main__":
    found = re.search(r"BLAS_INFO=(\w+)", torch.__config__.show())
    blas = found[1] if found else "unknown"
    library = {"mkl": "MKL", "open": "OpenBLAS"}.get(blas, f"{blas} BLAS")
    print(f"{torch.__version__}, {library}, {torch.backends.cpu.get_cpu_capability()}")
