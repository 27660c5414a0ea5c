"""Order the gradient sums of each DistributedDataParallel module, and check that its ranks have the same weights."""

from __future__ import annotations

import weakref
from collections import Counter
from collections.abc import Sequence

import torch
import torch.distributed as dist
from torch.nn.parallel import DistributedDataParallel

from weir import reduction
from weir.reproducible import agent, fingerprint, libraries

has_uneven_inputs = False
"""Whether a module uses `join`, with which ranks run different numbers of steps."""


class _Replica:
    """This rank's copy of the weights of one module."""

    def __init__(self, module: DistributedDataParallel) -> None:
        named = module.module.named_parameters()
        self.parameters = {id(p): name for name, p in named if name not in module.parameters_to_ignore and not hasattr(p, "placements")}
        self.fingerprints: dict[int, torch.Tensor] = {}  # by the id of an optimizer, for the updates since the last exchange
        self.step = 0
        self._group = module.process_group
        self._rank, self._index = dist.get_rank(), dist.get_rank(self._group)
        self._gathered: list[tuple[int, torch.Tensor, dist.Work]] = []
        self._has_differed = False

    def exchange(self, device: torch.device) -> None:
        """Start gathering the ranks' fingerprints. It runs within the reduction, which is certain to involve every rank."""
        # The second value identifies the optimized part. A rank that updates only its own shard is not compared.
        own = torch.zeros(2, dtype=torch.int64, device=device)
        for value in self.fingerprints.values():
            own += value.to(device)
        self.fingerprints.clear()
        gathered = own.new_empty(dist.get_world_size(self._group), 2)
        self._gathered.append((self.step, gathered, dist.all_gather(list(gathered), own, group=self._group, async_op=True)))

    def report_difference(self) -> None:
        """Warn if this rank is outside the majority at the first step at which the ranks differ."""
        while self._gathered and self._gathered[0][2].is_completed():
            step, gathered, work = self._gathered.pop(0)
            try:
                work.wait()
            except RuntimeError:  # A peer has failed, which the script's next collective reports.
                return
            values, parts = gathered.T.tolist()
            counts = Counter(values)
            if self._has_differed or len(counts) == 1 or len(set(parts)) > 1:
                continue
            self._has_differed = True
            if 2 * counts[values[self._index]] <= len(values):
                agent.warn(
                    f"rank {self._rank} on {agent.plan().get('node')} has other weights than its peers after step {step}; "
                    "check that all ranks apply the same update, and then check the hardware of that node"
                )


_seen: weakref.WeakSet[DistributedDataParallel] = weakref.WeakSet()
_replicas: weakref.WeakKeyDictionary[DistributedDataParallel, _Replica] = weakref.WeakKeyDictionary()


def attach(module: DistributedDataParallel) -> None:
    """Apply `weir.ordered` at a module's first forward pass, by which time the script has registered any hook of its own."""
    global has_uneven_inputs
    if obstacle := libraries.obstacle("PyTorch", torch.__version__, libraries.TORCH_DDP, module):
        _note_unordered(obstacle)
        return
    has_uneven_inputs |= module._join_config.enable
    if module in _seen:
        return
    _seen.add(module)
    try:
        if has_uneven_inputs:
            raise ValueError("the module uses join; give all ranks the same number of batches")
        reducer = reduction.reducer_of(module)
    except ValueError as error:
        _note_unordered(str(error).removeprefix("weir.ordered: "))
        return
    _replicas[module] = _Replica(module)
    reducer.on_first_bucket = _replicas[module].exchange


def _note_unordered(reason: str) -> None:
    agent.warn(f"ranks are not compared, and a restart of three or more can change the rounding, because {reason}")
    if dist.get_world_size() > 2:  # A sum of two has no order.
        agent.nondeterminism.add("its gradient sums are not ordered")


def fingerprints(optimizer: torch.optim.Optimizer, parameters: Sequence[torch.Tensor], step: int) -> list[torch.Tensor]:
    """Return fingerprints that cover the updated parameters, and keep those of replicated ones for the next exchange."""
    found = []
    for replica in _replicas.values():
        replicated = [p for p in parameters if id(p) in replica.parameters]
        if not replicated:
            continue
        parameters = [p for p in parameters if id(p) not in replica.parameters]
        value = fingerprint.of(replicated)
        part = hash(tuple(replica.parameters[id(p)] for p in replicated))
        replica.fingerprints[id(optimizer)] = torch.stack([value, torch.full_like(value, part)])
        replica.step = step
        found.append(value)
    return [*found, fingerprint.of(parameters)]


def report_differences() -> None:
    """Examine the fingerprints that have arrived."""
    if has_uneven_inputs:
        return
    for replica in _replicas.values():
        replica.report_difference()
