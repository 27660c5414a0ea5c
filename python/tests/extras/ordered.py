"""Checks weir.ordered against plain DistributedDataParallel on three ranks, the fewest whose sum has an order."""

import contextlib
import copy
import multiprocessing
import sys

import torch
import torch.distributed as dist
import weir
from torch.distributed.algorithms.ddp_comm_hooks.default_hooks import allreduce_hook
from torch.nn.parallel import DistributedDataParallel as DDP

RANKS, STEPS = 3, 6


def network(dtype=torch.float32):
    torch.manual_seed(1)
    return torch.nn.Sequential(torch.nn.Linear(37, 101), torch.nn.Tanh(), torch.nn.Linear(101, 53), torch.nn.Linear(53, 1)).to(dtype)


def backward(module, seed, dtype=torch.float32):
    x = torch.randn(8, 37, generator=torch.Generator().manual_seed(seed)).to(dtype)
    module(x).square().mean().backward()


def flat(tensors):
    return torch.cat([tensor.detach().flatten() for tensor in tensors])


def train(wrap, rebuild_at=None, **options):
    net = network()
    optimizer = torch.optim.SGD(net.parameters(), lr=0.1)
    for step in range(STEPS):
        if step in (0, rebuild_at):
            ddp = wrap(DDP(net, **options))
        optimizer.zero_grad()
        for last in (False, True):
            with contextlib.nullcontext() if last else ddp.no_sync():
                backward(ddp, 100 * step + 10 * last + dist.get_rank())
        optimizer.step()
    return flat(net.parameters())


def refused(module, kind, text):
    try:
        weir.ordered(module)
    except kind as error:
        assert text in str(error), error
    else:
        raise AssertionError(f"not refused: {text}")


def check_overlap(rank):
    """The other ranks hold back their backward pass until rank 0 has computed gradients after its first all-to-all began."""
    signal = dist.new_group()
    net = torch.nn.Sequential(torch.nn.Linear(37, 600), torch.nn.Tanh(), torch.nn.Linear(600, 600, bias=False))
    ddp = weir.ordered(DDP(net, bucket_cap_mb=1))  # The last layer fills the first bucket.
    for seed in range(2):  # DDP forms its buckets in the second pass.
        backward(ddp, seed)

    def release_peers(_gradient):
        with torch.profiler.record_function("earlier layer"):
            dist.barrier(signal)

    if rank > 0:
        dist.barrier(signal)
        backward(ddp, 0)
        return
    net[1].register_forward_hook(lambda _layer, _inputs, output: output.register_hook(release_peers) and None)
    with torch.profiler.profile() as trace:
        backward(ddp, 0)
    spans = {event.name: event.time_range for event in reversed(trace.events())}
    transfer, layer = spans["gloo:all_to_all"], spans["earlier layer"]
    assert spans["c10d::alltoall_base_"].end < layer.start < transfer.end, spans


def check(rank, store):
    torch.set_num_threads(1)
    dist.init_process_group("gloo", init_method="file://" + store, rank=rank, world_size=RANKS)
    plain, want = train(lambda ddp: ddp), train(weir.ordered)
    assert (plain - want).abs().max() < 1e-6  # a few roundings of weights below 1
    assert not torch.equal(plain, train(lambda ddp: ddp, rebuild_at=3)), "plain DDP does not show the problem"
    assert torch.equal(want, train(weir.ordered, rebuild_at=3))
    assert torch.equal(want, train(lambda ddp: weir.ordered(weir.ordered(ddp)), bucket_cap_mb=0.001, gradient_as_bucket_view=True))

    alone = [dist.new_group([r]) for r in range(RANKS)][rank]
    pair = dist.new_group([0, 1])
    for dtype in (torch.float32, torch.bfloat16, torch.float16, torch.float64):
        each = []
        for r in range(RANKS):
            backward(net := network(dtype), r, dtype)
            each.append(flat(p.grad for p in net.parameters()).to(torch.promote_types(dtype, torch.float32)))
        cases = [(None, (each[0] + each[1] + each[2]) / 3), (alone, each[rank]), (pair, (each[0] + each[1]) / 2)]
        for group, expected in cases[: 3 if rank < 2 else 2]:
            backward(ddp := weir.ordered(DDP(network(dtype), process_group=group)), rank, dtype)
            assert torch.equal(flat(p.grad for p in ddp.parameters()), expected.to(dtype)), dtype

    check_overlap(rank)
    copy.deepcopy(weir.ordered(DDP(network())))
    refused(network(), TypeError, "Sequential is not a DistributedDataParallel")
    refused(DDP(torch.nn.Embedding(3, 2, sparse=True)), ValueError, "sparse gradients")
    (hooked := DDP(network())).register_comm_hook(None, allreduce_hook)
    refused(hooked, ValueError, "already has a communication hook")
    dist.barrier()


if __name__ == "__main__":
    assert weir.ordered(net := network()) is net
    torch.optim.SGD(net.parameters())  # imports much of PyTorch, once for all ranks
    ranks = [multiprocessing.get_context("fork").Process(target=check, args=(rank, sys.argv[1])) for rank in range(RANKS)]
    for process in ranks:
        process.start()
    for process in ranks:
        process.join()
    sys.exit(any(process.exitcode for process in ranks))
