"""The packs of script checkpoints. test/hosts has the tests with several ranks and their agents."""

import collections
import json
import os
import random
import resource
import shutil
import types
from pathlib import Path

import pytest
import torch
from weir.reproducible import agent, checksums
from weir.reproducible.outputs import Outputs
from weir.reproducible.ranks import Ranks
from weir.reproducible.storage import packs
from weir.reproducible.storage.common import FORMAT, INLINE_BYTES, Header
from weir.reproducible.storage.division import Holdings, divide
from weir.reproducible.storage.packed import PackedStorage

SHARE = Path("checkpoints/.weir/ranks/0")
TENSORS_OF_70B = 3 * (80 * 9 + 3)  # the weights and two moments of 80 layers


@pytest.fixture(autouse=True)
def plan(isolation, tmp_path):
    (tmp_path / "plan.json").write_text(json.dumps({"directory": str(tmp_path)}))
    os.environ[agent.VARIABLE] = str(tmp_path)
    agent.plan.cache_clear()
    yield
    agent.plan.cache_clear()


def restart():
    return PackedStorage(Path("checkpoints"), Ranks(), [])


def header(step):
    return Header(FORMAT, step, 1, 0)


def test_checksum_tells_similar_tensors_apart():
    x = torch.randn(4099, dtype=torch.float64, generator=torch.Generator().manual_seed(1))
    whole, zeros = x[:4096], torch.zeros(4096, dtype=torch.int64)
    similar = [x, whole, -whole, whole.roll(1), whole.roll(1024), whole.float(), -whole.float(), zeros, ~zeros, zeros[:2048]]
    similar += list(torch.eye(1024, dtype=torch.float64))
    assert len(set(map(checksums.of, similar))) == len(similar)
    for view in x.float()[1:], whole.view(64, 64).T:
        assert checksums.of(view) == checksums.of(view.clone(memory_format=torch.contiguous_format))


def test_256_ranks_divide_what_they_have_in_common():
    def sizes(rank):  # Four replicas have 64 shards each.
        return {f"{i}/{rank % 64}": 1 + i % 9 for i in range(TENSORS_OF_70B)} | {"buffer": 1, f"own {rank}": 1}

    ranks = [Holdings(sizes(rank), frozenset(["buffer"] if rank == 77 else [])) for rank in range(256)]
    replicated = divide(ranks)
    assert replicated["buffer"] == (77, list(range(256))) and len(replicated) == 64 * TENSORS_OF_70B + 1
    loads = collections.Counter()
    for key, (owner, _) in replicated.items():
        loads[owner] += ranks[owner].sizes[key]
    assert len(loads) == 256 and max(loads.values()) - min(loads.values()) <= 2


@pytest.mark.parametrize("seed", range(5))
def test_packs_stay_few_and_full_through_any_changes(seed, monkeypatch):
    monkeypatch.setattr(packs, "_MIN_PACK_BYTES", 2000)
    rng, store, contents, sources = random.Random(seed), packs.Packs(SHARE), {}, {}
    for step in range(40):
        for key in rng.sample(sorted(contents), rng.choice([0, 0, len(contents) // 10, len(contents) // 2])):
            del contents[key], sources[key]
        for key in (f"{step}.{i}" for i in range(rng.randrange(8))):
            contents[key] = rng.randbytes(rng.choice([0, 10, 300, 2500]))
            Path(key).write_bytes(contents[key])
            sources[key] = rng.choice([packs.File(Path(key), len(contents[key])), torch.tensor(list(contents[key]), dtype=torch.uint8)])
        store.replace(step, sources)
        assert {key: store.read(key).numpy().tobytes() for key in store.extents} == contents
        sizes = [path.stat().st_size for path in SHARE.iterdir()]
        assert 0.9 * sum(sizes) <= sum(map(len, contents.values())) and len(sizes) <= 2 + sum(sizes) // 2000


def test_many_tensors_and_files_need_two_files():
    storage, work = restart(), Path("work")
    work.mkdir()
    outputs = Outputs(work, storage)
    tensors = list(torch.rand(TENSORS_OF_70B, INLINE_BYTES // 4))
    for i in range(500):
        (work / f"{i}.txt").write_text(str(i))
    storage.save(header(1), lambda: (tensors, outputs.capture()))
    assert sorted(path.name for path in SHARE.iterdir()) == ["changing", "index"]
    restored, files = restart().read(header(1))
    assert len(restored) == len(tensors) and all(map(torch.equal, restored, tensors)) and len(files) == 500


def test_unchanged_content_is_not_written_again_after_a_restart():
    def stamps():
        return {path.name: path.stat().st_ctime_ns for path in SHARE.glob("kept-*")}

    teacher, storage = torch.rand(INLINE_BYTES), restart()
    Path("first").mkdir()
    outputs = Outputs(Path("first"), storage)
    Path("first/best.pt").write_bytes(bytes(5 << 20))
    for step in 1, 2:
        storage.save(header(step), lambda: (teacher, outputs.capture()))
    before, storage = stamps(), restart()
    outputs = Outputs(Path("second"), storage)
    teacher, files = storage.read(header(2))
    outputs.restore(files, [])
    storage.save(header(3), lambda: (teacher, outputs.capture()))
    assert len(before) == 2 and stamps() == before and (SHARE / "changing").stat().st_size == 0


def test_failed_write_warns_and_the_next_save_is_complete():
    storage, constant = restart(), torch.rand(INLINE_BYTES)
    for step in 1, 2:
        storage.save(header(step), lambda: [constant])
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (INLINE_BYTES, limits[1]))
    try:
        assert storage.save(header(3), lambda: [constant, constant + 1]) is None
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    assert "could not be written" in Path("warnings").read_text() and Header.read(Path("checkpoints")) is None
    storage.save(header(4), lambda: [constant])
    assert torch.equal(restart().read(header(4))[0], constant)


@pytest.mark.parametrize(
    ("limit", "other_rank", "free", "warning"),
    [
        (8, 0, 500, ""),
        (4, 0, 500, "it needs 4 MiB, and Kubernetes evicts the pod at 4 MiB"),
        (8, 4, 500, "it needs 8 MiB, and Kubernetes evicts the pod at 8 MiB"),
        (900, 0, 103, "less than 10% of the node's disk"),
        (900, 0, 50, ""),
    ],
)
def test_save_that_would_evict_the_pod_is_skipped(monkeypatch, limit, other_rank, free, warning):
    monkeypatch.setitem(agent.plan(), "storage_bytes", limit << 20)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: types.SimpleNamespace(total=1000 << 20, free=free << 20))
    agent.reserve_storage(1, other_rank << 20)
    agent.warn.cache_clear()
    restart().save(header(1), lambda: torch.rand(1 << 20))
    assert SHARE.exists() == (not warning) == (not Path("warnings").exists())
    assert not warning or warning in Path("warnings").read_text()
