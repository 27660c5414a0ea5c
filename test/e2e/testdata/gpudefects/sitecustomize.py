"""Adds the defect that the file $GPU_DEFECT names to the stand-in for CUDA, which is in the directory $GPU_STAND_IN."""

import itertools
import os
import runpy
from pathlib import Path

runpy.run_path(os.environ["GPU_STAND_IN"] + "/sitecustomize.py")


def is_first(file):
    try:
        file.unlink()
    except FileNotFoundError:
        return False
    return True


def plant(name, file):
    import torch

    kernel, calls = getattr(torch, name), itertools.count()
    defect = file.read_text() if file.exists() else ""

    def defective(x, *others):
        if not x.is_cuda:
            return kernel(x, *others)
        gpu = os.environ["CUDA_VISIBLE_DEVICES"].split(",")[x.device.index]
        fails_once = defect == "once" and next(calls) == 12 and is_first(file)
        if fails_once or defect in (f"gpu {gpu}", name):
            raise torch.AcceleratorError("CUDA error: uncorrectable ECC error encountered\nFurther lines follow in a real error.")
        if defect == "assertion":
            raise torch.AcceleratorError("CUDA error: device-side assert triggered")
        if defect == "nondeterministic":
            x = x + (os.getpid() % 65536) / 65536
        return kernel(x, *others)

    setattr(torch, name, defective)


if os.environ.get("CUDA_VISIBLE_DEVICES"):
    plant("tanh", Path(os.environ["GPU_DEFECT"]))  # Only the jobs call it.
    plant("mm", Path(os.environ["GPU_DEFECT"]))  # Only the agent's probe calls it.
