"""Gradient reduction for DistributedDataParallel whose result does not depend on the layout of its buckets."""

# DistributedDataParallel compares the annotations of a hook with the classes themselves, so they must not be postponed.

import weakref
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, TypeVar

import torch
import torch.distributed as dist
from torch.nn.parallel import DistributedDataParallel

Module = TypeVar("Module")

_reducers: "weakref.WeakKeyDictionary[torch.nn.Module, Reducer]" = weakref.WeakKeyDictionary()


def ordered(ddp: Module) -> Module:
    """Make a `DistributedDataParallel` module sum gradients in rank order, and return it.

    In an all-reduce, the order of a sum depends on a gradient's position in its bucket, and PyTorch rearranges the
    buckets after the first step of every start. With three or more ranks, a resumed script therefore rounds differently
    from an uninterrupted one. After this call it does not, and the network traffic is the same.

    Call it on every rank, before the first backward pass. A second call has no effect. In a script with a single
    process there is nothing to sum, and any module is accepted.

    Args:
        ddp: The wrapped module, which may be compiled.

    Raises:
        TypeError: The module has another wrapper, such as FSDP, or none.
        ValueError: The module has sparse gradients or another communication hook.
    """
    module: Any = getattr(ddp, "_orig_mod", ddp)  # torch.compile
    if not isinstance(module, DistributedDataParallel):
        if isinstance(module, torch.nn.Module) and (not dist.is_initialized() or dist.get_world_size() == 1):
            return ddp
        raise TypeError(
            f"weir.ordered: {type(module).__name__} is not a DistributedDataParallel; pass the module that "
            "DistributedDataParallel or accelerator.prepare returned, and omit the call with FSDP or DeepSpeed"
        )
    reducer_of(module)
    return ddp


def reducer_of(module: DistributedDataParallel) -> "Reducer":
    """Return the reducer of a module, which the first call registers."""
    if module in _reducers:
        return _reducers[module]
    for name, layer in module.module.named_modules():
        if isinstance(layer, (torch.nn.Embedding, torch.nn.EmbeddingBag)) and layer.sparse and layer.weight.requires_grad:
            raise ValueError(f"weir.ordered: {name or 'the module'} has sparse gradients; create it with sparse=False")
    # With these options, a backward pass may have no bucket that is marked as its last.
    overlaps = not (module.static_graph or getattr(module, "skip_all_reduce_unused_params", False))
    reducer = Reducer(module.process_group, overlaps=overlaps)
    try:
        module.register_comm_hook(reducer, Reducer.average)
    except RuntimeError as error:
        raise ValueError("weir.ordered: the module already has a communication hook, and can have only one; remove the other") from error
    # The native reducer has the hook now. With this second reference, the module could not be copied or pickled.
    getattr(module, "_comm_hooks", []).clear()
    _reducers[module] = reducer
    return reducer


@dataclass
class _Scatter:
    """A bucket whose slices are on their way to the ranks that sum them."""

    gradients: torch.Tensor
    padded: torch.Tensor  # gradients, extended to a multiple of the number of ranks
    slices: torch.Tensor  # receives this rank's slice from each rank
    work: dist.Work
    result: torch.futures.Future[torch.Tensor]


class Reducer:
    """Averages buckets. Rank r receives slice r from all ranks, sums it in rank order, and sends the result to all.

    All ranks must issue their collectives in one order, which callbacks would not guarantee. The sum of a bucket therefore
    waits for the next bucket's hook, while its slices travel during the backward pass between the two.

    Args:
        group: The module's process group.
        overlaps: Whether every backward pass is certain to reduce its last bucket, which completes the others.
    """

    def __init__(self, group: dist.ProcessGroup, *, overlaps: bool) -> None:
        self.on_first_bucket: Callable[[torch.device], None] | None = None
        self._group = group
        self._size = dist.get_world_size(group)
        self._overlaps = overlaps
        self._pending: _Scatter | None = None

    def average(self, bucket: dist.GradBucket) -> torch.futures.Future[torch.Tensor]:  # type: ignore[name-defined]
        gradients: torch.Tensor = bucket.buffer()
        if self._size == 1:
            done = _future(gradients)
            done.set_result(gradients)
            return done
        if self.on_first_bucket and bucket.index() == 0:
            self.on_first_bucket(gradients.device)
        previous, self._pending = self._pending, None
        if self._size == 2 and gradients.element_size() >= 4:
            # The sum of two values does not depend on their order, so an all-reduce gives the same bits.
            summed = dist.all_reduce(gradients, group=self._group, async_op=True).get_future()
            result: torch.futures.Future[torch.Tensor] = summed.then(lambda done: done.value()[0].div_(2))
        else:
            self._pending = self._scatter(gradients)
            result = self._pending.result.then(lambda done: done.value())  # Native code sees an exception only if a callback raises it.
        if previous:
            self._gather(previous)
        if self._pending and (bucket.is_last() or not self._overlaps):
            self._gather(self._pending)
            self._pending = None
        return result

    def _scatter(self, gradients: torch.Tensor) -> _Scatter:
        padding = -gradients.numel() % self._size
        padded = torch.nn.functional.pad(gradients, (0, padding)) if padding else gradients
        slices = torch.empty_like(padded)
        work = dist.all_to_all_single(slices, padded, group=self._group, async_op=True)
        assert work is not None  # Only a rank outside the group gets none.
        return _Scatter(gradients, padded, slices, work, _future(gradients))

    def _gather(self, scatter: _Scatter) -> None:
        gradients, padded, result = scatter.gradients, scatter.padded, scatter.result
        scatter.work.wait()
        first, *others = scatter.slices.view(self._size, -1)
        total = first.to(torch.promote_types(first.dtype, torch.float32))  # Reduced precision is rounded only once.
        for other in others:
            total.add_(other)
        mean = total.div_(self._size).to(gradients.dtype)

        def unpad(gathered: torch.futures.Future[list[torch.Tensor]]) -> None:
            try:
                gathered.value()
            except RuntimeError as error:
                result.set_exception(error)  # type: ignore[arg-type]
            else:
                result.set_result(gradients.copy_(padded[: gradients.numel()]))

        dist.all_gather(list(padded.view(self._size, -1)), mean, group=self._group, async_op=True).get_future().add_done_callback(unpad)


def _future(like: torch.Tensor) -> torch.futures.Future[torch.Tensor]:
    return torch.futures.Future(devices=[like.device] if like.is_cuda else None)
