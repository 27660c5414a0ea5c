"""How a module's process uses the worker's memory."""

import os
import socket
import sys
from pathlib import Path

import pytest
import torch
from weir._task import pages
from weir.training.memory import Memory, Regions
from weir.training.values import Values

SIZE = 1 << 16


@pytest.mark.skipif(sys.platform != "linux", reason="Only Linux has per-run user IDs.")
def test_writes_to_parameters_reach_neither_the_worker_nor_the_next_request(tmp_path):
    path = Path(tmp_path, "memory")
    path.write_bytes(bytes(SIZE))
    ours, theirs = socket.socketpair()
    with ours, theirs, path.open("r+b") as writable, path.open("rb") as read_only:
        socket.send_fds(ours, [b"\0"], [writable.fileno(), read_only.fileno()])
        regions = Regions(-1)
        regions.share({"socket": theirs.fileno()})
        workers = Memory(writable.fileno()).tensor({"offset": 0, "bytes": SIZE})
    modules = regions.values({"offset": 0, "bytes": SIZE, "read_only": True})
    workers.fill_(1)
    assert modules.eq(1).all()
    assert not pages.may_be_written(modules.data_ptr(), SIZE) or not os.access("/proc/self/pagemap", os.R_OK)
    modules[-1] = 5
    assert workers.eq(1).all()
    workers.fill_(2)
    regions.discard_writes()
    assert modules.eq(2).all()


def test_collected_gradients_have_the_same_bits():
    torch.manual_seed(0)
    net, micro_batches = torch.nn.Linear(256, 256), torch.randn(3, 4, 256)
    values = Values(net)
    plain, collected = torch.ones(2, 257 * 256)

    def compute(result):
        values.clear_gradients()
        for x in micro_batches:
            net(net(x)).square().sum().backward()
        values.write_gradients(result, result, 12)

    compute(plain)
    with values.collecting(collected):
        compute(collected)
    assert net.weight.grad.data_ptr() == collected[256:].data_ptr()
    assert torch.equal(collected, plain)
