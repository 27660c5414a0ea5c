"""Check the device on which a replica trains, and describe its numerics class to the job."""

from __future__ import annotations

from collections.abc import Sequence

import torch

from weir import gpu
from weir._task import probe
from weir._task.gang import ClusterGang, Gang
from weir.replica.notes import Notes


def check(gang: Gang, parameters: Sequence[torch.Tensor], notes: Notes) -> None:
    """Measure the numerics class, and refuse to train on the CPU if the step has reserved a GPU."""
    assigned = gpu.assigned()
    if assigned is not None and not gpu.is_configured:  # The script has not called weir.device().
        gpu.configure(keeps_tf32=True)
    if isinstance(gang, ClusterGang):
        gang.probe = probe.measure(parameters[0].device)
    if assigned is None:
        return
    # The script may train on the CPU and use the GPU for something else, such as a frozen feature extractor.
    if all(parameter.device.type != assigned.type for parameter in parameters) and not torch.cuda.memory_allocated():
        raise RuntimeError(
            "resources.gpus: the step has a GPU, but the parameters are not on it; "
            "move the model and its inputs with .to(weir.device()), or remove 'gpus' to train on the CPU"
        )
    gang.numerics = gpu.numerics(assigned, keeps_tf32=True)
    used = {parameter.device for parameter in parameters if parameter.is_cuda}
    if used <= {assigned}:
        gang.gpu_usage = gpu.usage
    elif assigned not in used:
        gang.chooses_gpu = True
        notes.add_text(
            "resources.gpus: a replica trains on another GPU than its own, so replicas may share one while others are idle; "
            "move the model and its inputs with .to(weir.device())"
        )
