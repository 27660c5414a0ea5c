"""Modules and loops on the second device of test/cuda. test_cuda.py runs these tests."""

import functools
import os
import sys
from pathlib import Path

import pytest
import torch
import weir
import weir.loop
from torch import nn
from weir import gpu
from weir._task.gang import LocalGang
from weir.replica import state
from weir.training import device, load, pinning, protocol
from weir.training.errors import RecordError, UserError

OWN = torch.device("cuda:1")
CLASS_WEIGHTS = torch.tensor([0.5, 1.5])
RECORDS, FEATURES = 8, 4
# Offsets in the shared memory.
INPUTS, TARGET, PARAMETERS, RESULT, END = range(0, 5 << 12, 1 << 12)


@pytest.fixture(autouse=True)
def new_process(isolation, monkeypatch):
    """Restore the settings with which a process starts."""
    torch.manual_seed(0)
    torch.set_float32_matmul_precision("highest")
    torch.backends.cudnn.allow_tf32 = True
    torch._C._set_deterministic_algorithms(False)
    gpu.select.cache_clear()
    monkeypatch.setattr(gpu, "is_configured", False)
    monkeypatch.setattr(weir.loop, "gang", LocalGang)
    os.environ.update(WEIR_DEVICE=str(OWN), WEIR_EDITION="6")
    with Path("memory").open("w+b") as memory:
        memory.truncate(END)
        monkeypatch.setattr(protocol, "MEMORY", memory.fileno())
        yield


def describe(kind, handlers=None, **changes):
    """Send the request with which a worker starts a module."""
    sample = {"records": RECORDS, "features": torch.linspace(-1, 1, RECORDS * FEATURES).tolist(), "labels": [0, 1] * (RECORDS // 2)}
    data = {"features": FEATURES, "outputs": 2, "classes": 2, "label": "y", "sample": sample}
    settings = {"seed": 1, "threads": 1, "device": str(OWN), "processing": True, "hidden": True, "keeps_tf32": True, "start": PARAMETERS}
    return (handlers or protocol.Handlers(print)).describe({"class": f"{__name__}:{kind.__name__}"} | data | settings | changes)


class Plain(nn.Sequential):
    def __init__(self):
        super().__init__(nn.Linear(FEATURES, 8), nn.Tanh(), nn.Linear(8, 2))

    def pipeline_stages(self):
        return list(self)


@functools.cache
def projection(device):
    return torch.randn(FEATURES, FEATURES, device=device)


class Projected(Plain):
    def forward(self, x):
        return super().forward(x @ projection(x.device))


def test_every_process_repeats_a_check_that_draws_on_the_gpu():
    assert describe(Plain)["findings"] is not None
    assert describe(Projected)["findings"] is None


def test_import_draws_the_same_values_in_every_process(monkeypatch):
    Path("drawn.py").write_text("import torch\nfrom torch.nn import Linear\nvalue = torch.randn((), device='cuda').item()")
    monkeypatch.syspath_prepend(Path.cwd())
    values = set()
    for _ in range(2):
        load.load("drawn:Linear")
        values.add(sys.modules.pop("drawn").value)
    assert len(values) == 1


@weir.model(loss=nn.CrossEntropyLoss(weight=CLASS_WEIGHTS, reduction="none"))
class ModuleLoss(Plain):
    pass


@weir.model(loss=functools.partial(nn.functional.cross_entropy, weight=CLASS_WEIGHTS, reduction="none"))
class PartialLoss(Plain):
    pass


@pytest.mark.parametrize("shards", [0, 1])
@pytest.mark.parametrize("kind", [ModuleLoss, PartialLoss])
def test_loss_moves_with_the_model(kind, shards):
    assert describe(kind, pipeline_shards=shards)["notes"] == []


class GlobalTensor(Plain):
    def forward(self, x):
        return super().forward(x) * CLASS_WEIGHTS


class PreparesWithParameter(Plain):
    def prepare(self, records, training):
        return records["features"] * self[0].weight[0]


class RejectsAll(Plain):
    limit = -1

    def prepare(self, records, training):
        assert records["features"].max() < self.limit
        return records["features"]


class RejectsLast(RejectsAll):
    limit = 1


@pytest.mark.parametrize(
    ("kind", "cause"),
    [(GlobalTensor, "as a buffer"), (PreparesWithParameter, "prepare gets its records on the CPU"), (RejectsAll, "for every record")],
)
def test_mistake_in_the_code_is_named_and_blames_no_record(kind, cause):
    with pytest.raises(UserError, match=cause) as raised:
        describe(kind)
    assert not isinstance(raised.value, RecordError)


def test_one_bad_record_is_blamed():
    with pytest.raises(RecordError) as raised:
        describe(RejectsLast)
    assert raised.value.record == RECORDS - 1


def test_tf32_is_off_by_default():
    assert "tf32" not in describe(Plain)["numerics"]
    assert not torch.backends.cudnn.allow_tf32


def test_request_for_tf32_is_kept_and_joins_the_numerics_class():
    torch.set_float32_matmul_precision("high")
    assert describe(Plain)["numerics"].endswith(" tf32 matmul,conv,rnn")
    assert torch.get_float32_matmul_precision() == "high"


def test_earlier_editions_turn_tf32_off():
    torch.backends.cuda.matmul.allow_tf32 = True
    assert "tf32" not in describe(Plain, keeps_tf32=False)["numerics"]
    assert not torch.backends.cuda.matmul.allow_tf32


def test_compiler_is_deterministic_from_its_first_graph(monkeypatch):
    describe(Plain)
    assert os.environ["TORCHINDUCTOR_DETERMINISTIC"] == "1"  # for a compiler that is imported later
    monkeypatch.setattr("torch._inductor.config.deterministic", False)
    gpu.configure()
    assert torch._inductor.config.deterministic


def pipeline_gradient(device):
    """Return the gradient of a step with four micro-batches, and the bytes that the step downloads."""
    handlers = protocol.Handlers(print)
    describe(Plain, handlers, device=device, pipeline_shards=1)
    pipeline = handlers.pipeline
    parameters, result = ({"offset": offset, "bytes": pipeline.size()["trained"]} for offset in (PARAMETERS, RESULT))
    inputs = {"offset": INPUTS, "bytes": 4 * RECORDS * FEATURES, "datatype": "FP32", "shape": [RECORDS, FEATURES]}
    target = {"offset": TARGET, "bytes": 4 * RECORDS, "datatype": "INT32", "shape": [RECORDS]}
    for region in parameters, inputs, result:
        pipeline.regions.values(region).normal_(generator=torch.Generator().manual_seed(1))

    before = torch.cuda.counters()["downloaded"]
    tensors = {"parameters": parameters, "inputs": [inputs], "target": target, "result": result}
    pipeline.begin(tensors | {"pass": 0, "seed": 0, "first_stage": 0, "end_stage": 3, "micro_batch_ends": [2, 4, 6, 8]})
    for number in range(4):
        pipeline.forward({"pass": 0, "micro_batch": number})
        pipeline.backward({"pass": 0, "micro_batch": number})
    pipeline.end({"pass": 0})
    return pipeline.regions.values(result).clone(), torch.cuda.counters()["downloaded"] - before


def test_pipeline_downloads_its_gradient_once_to_pinned_memory(monkeypatch):
    monkeypatch.setattr("weir.training.device._STAGED_VALUES", 5)
    pinned = torch.cuda.counters()["pinned"]
    gradient, downloaded = pipeline_gradient(str(OWN))
    assert downloaded == gradient.nbytes
    assert torch.cuda.counters()["pinned"] > pinned
    assert torch.equal(gradient, pipeline_gradient("")[0])


def begin_loop(device):
    next(weir.DistributedOptimizer(Plain().to(device), "sgd", learning_rate=0.1).steps(1))


def test_loop_is_configured_without_weir_device():
    begin_loop(OWN)
    assert torch.are_deterministic_algorithms_enabled()


def test_loop_keeps_the_settings_that_follow_weir_device():
    device = weir.device()
    torch.backends.cudnn.benchmark = True
    begin_loop(device)
    assert torch.backends.cudnn.benchmark


def test_loop_on_another_gpu_gets_a_note():
    with pytest.warns(RuntimeWarning, match="another GPU than its own"):
        begin_loop("cuda:0")


def test_usage_includes_the_peak():
    device = weir.device()
    before = gpu.usage()
    torch.empty(1 << 28, dtype=torch.uint8, device=device)
    assert gpu.usage() - before == pytest.approx(0.25, abs=0.01)


class Kept(dict):
    state_dict = dict.copy
    load_state_dict = dict.update


def test_kept_tensors_return_on_the_device_of_the_replica():
    weight = torch.ones(1 << 14, device="cuda:0")
    kept = Kept(small=weight[:2], pooled=2 * weight, host=torch.ones(2))
    tracked = state.State({"weight": weight}, [], False, {"kept": kept}, pooled=True)
    dumped = tracked.dump([], 0)
    kept.clear()
    tracked.adopt(tracked.pool.load(dumped, tracked.pool.copy()))
    assert {name: str(tensor.device) for name, tensor in kept.items()} == {"small": "cuda:1", "pooled": "cuda:1", "host": "cpu"}
    assert kept["pooled"].eq(2).all()
    assert tracked.dump([], 0) == dumped  # Replicas on different GPUs must agree.

    state.PrivateState([kept]).restore(None)
    assert kept["small"].device == OWN


def test_earlier_editions_keep_their_pickles():
    os.environ["WEIR_EDITION"] = "5"
    assert state.dumps(torch.ones(2, device=OWN)) == state.dumps(torch.ones(2))


@pytest.mark.parametrize("is_refused", [False, True])
def test_shared_vectors_need_no_staging_unless_cuda_refuses_them(monkeypatch, is_refused):
    if is_refused:
        monkeypatch.setattr(torch.cuda.cudart(), "cudaHostRegister", lambda *_: 1)
    parameters, result = vectors = torch.randn(2, 1024)
    pinning.allow(range(vectors.data_ptr(), vectors.data_ptr() + vectors.nbytes))
    mirror, staged = device.Mirror(1024, OWN), torch.cuda.counters()["pinned"]
    for _ in range(2):
        mirror.upload(parameters.add_(1))
        mirror.result.copy_(mirror.parameters)
        mirror.download(result)
    assert torch.equal(result, parameters)
    assert (torch.cuda.counters()["pinned"] > staged) == is_refused
    pinning.allow(range(0))
    assert not torch.cuda.cudart().ends
