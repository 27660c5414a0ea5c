"""Check that the probe neither depends on a script's settings nor changes them."""

import random

import numpy as np
import torch
from weir._task import probe


def state():
    return random.getstate(), str(np.random.get_state()), torch.get_rng_state().tolist(), torch.is_grad_enabled()


before, first = state(), probe.measure()
assert state() == before
torch.set_default_dtype(torch.float64)
with torch.autocast("cpu"), torch.device("meta"):
    assert probe.measure() == first
    assert torch.get_default_dtype() is torch.float64
print(first["digest"])
