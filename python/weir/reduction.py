"""Gradient reduction for DistributedDataParallel whose result does not depend on the layout of its buckets."""

# DistributedDataParallel compares the annotations of a hook with the classes themselves, so they must not be postponed.

import weakref
from typing import Any, TypeVar

import torch
import torch.distributed as dist
from torch.nn.parallel import DistributedDataParallel

Module = TypeVar("Module")

_registered: "weakref.WeakSet[torch.nn.Module]" = weakref.WeakSet()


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
    if module in _registered:
        return ddp
    for name, layer in module.module.named_modules():
        if isinstance(layer, (torch.nn.Embedding, torch.nn.EmbeddingBag)) and layer.sparse and layer.weight.requires_grad:
            raise ValueError(f"weir.ordered: {name or 'the module'} has sparse gradients; create it with sparse=False")
    # The module retains the group argument. A module that holds a process group cannot be copied or pickled.
    group = None if module.process_group is dist.group.WORLD else module.process_group
    try:
        module.register_comm_hook(group, _average_in_rank_order)
    except RuntimeError as error:
        raise ValueError("weir.ordered: the module already has a communication hook, and can have only one; remove the other") from error
    _registered.add(module)
    return ddp


def _average_in_rank_order(group: dist.ProcessGroup, bucket: dist.GradBucket) -> torch.futures.Future[torch.Tensor]:  # type: ignore[name-defined]
    """Average a bucket. Rank r receives slice r from all ranks, sums it in rank order, and sends the result to all."""
    gradients: torch.Tensor = bucket.buffer()
    size = dist.get_world_size(group)
    count = gradients.numel()
    if size == 1:
        done: torch.futures.Future[torch.Tensor] = torch.futures.Future(devices=[gradients.device] if gradients.is_cuda else None)
        done.set_result(gradients)
        return done
    if size == 2 and gradients.element_size() >= 4:
        # The sum of two values does not depend on their order, so an all-reduce gives the same bits. It also overlaps
        # with the backward pass.
        summed: torch.futures.Future[list[torch.Tensor]] = dist.all_reduce(gradients, group=group, async_op=True).get_future()
        return summed.then(lambda result: result.value()[0].div_(size))
    padded = torch.nn.functional.pad(gradients, (0, -count % size)) if count % size else gradients
    slices = torch.empty_like(padded)
    # Both collectives are issued from this thread. From a callback, the second could interleave with those of the next
    # bucket in a different order on each rank.
    dist.all_to_all_single(slices, padded, group=group)
    first, *others = slices.view(size, -1)
    total = first.to(torch.promote_types(first.dtype, torch.float32))  # Reduced precision is rounded only once.
    for other in others:
        total.add_(other)
    mean = total.div_(size).to(gradients.dtype)
    gathered: torch.futures.Future[list[torch.Tensor]] = dist.all_gather(
        list(padded.view(size, -1)), mean, group=group, async_op=True
    ).get_future()

    def unpad(result: torch.futures.Future[list[torch.Tensor]]) -> torch.Tensor:
        result.value()  # raises if the collective failed
        return gradients.copy_(padded[:count])

    return gathered.then(unpad)
