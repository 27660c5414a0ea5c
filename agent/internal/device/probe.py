"""Multiply two matrices on the only visible GPU, and compare the product with the CPU's."""

import sys

import torch

WRONG_RESULT = 3  # See probe.go.

# Sums of small integers are exact in any order, and also with TF32.
matrix = torch.randint(-4, 5, (512, 512), generator=torch.Generator().manual_seed(0)).float()
on_gpu = matrix.to("cuda")
if not torch.equal(torch.mm(on_gpu, on_gpu).cpu(), torch.mm(matrix, matrix)):
    sys.exit(WRONG_RESULT)
