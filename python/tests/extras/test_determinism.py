"""The settings for GPUs, as far as a CPU can show them."""

import os
import types

import pytest
import torch
from weir.reproducible import agent, attention, nccl


def test_filters_neither_hide_nondeterminism_nor_turn_it_into_an_error(python):
    script = """
import logging, pathlib, restarts, warnings
from warnings import simplefilter
from weir.reproducible import startup
restarts.prepare(pathlib.Path.cwd())
startup.install()
import torch
from weir import gpu
logging.captureWarnings(True)
for action in "ignore", "error":
    gpu.nondeterministic = False
    warnings.resetwarnings()
    simplefilter(action)
    with warnings.catch_warnings(record=True):
        torch.zeros(2).put_(torch.tensor([0]), torch.ones(1))
    assert gpu.nondeterministic, action
"""
    python("-c", script)


@pytest.mark.parametrize("refuses", [False, True])
def test_compiled_attention_is_strict_unless_its_kernel_refuses(monkeypatch, request, refuses):
    name = "_scaled_dot_product_flash_attention_for_cpu_backward"
    overload = getattr(torch.ops.aten, name).default
    kernel, modes = overload._op, []

    def observed(gradient, *arguments, **keywords):
        if type(gradient) is torch.Tensor:  # It is not being traced.
            modes.append("warn" if torch.is_deterministic_algorithms_warn_only_enabled() else "strict")
            if refuses and modes[-1] == "strict":
                raise RuntimeError("it does not have a deterministic implementation")
        return kernel(gradient, *arguments, **keywords)

    monkeypatch.setattr(overload, "_op", observed)
    table = {overload}
    attention.make_compiled_strict([name])
    assert overload in table
    was_enabled = torch.are_deterministic_algorithms_enabled()
    request.addfinalizer(lambda: torch.use_deterministic_algorithms(was_enabled))
    torch.use_deterministic_algorithms(True, warn_only=True)
    attend = torch.compile(lambda x: torch.nn.functional.scaled_dot_product_attention(x, x, x), backend="aot_eager", fullgraph=True)
    attend(torch.ones(1, 1, 4, 8, requires_grad=True)).sum().backward()
    assert modes == (["strict", "warn"] if refuses else ["strict"])
    assert torch.is_deterministic_algorithms_warn_only_enabled()


@pytest.mark.parametrize(
    ("module", "setting", "want"),
    [("flash_attn.flash_attn_interface", None, "1"), ("flash_attn.flash_attn_interface", "0", "0"), ("flash_attn_interface", None, None)],
)
def test_transformers_gets_determinism_only_where_it_cannot_fail(monkeypatch, module, setting, want):
    warnings = []
    monkeypatch.setattr(agent, "warn", warnings.append)
    monkeypatch.setattr(attention, "_has_set_variable", False)
    monkeypatch.setattr(os, "environ", {"FLASH_ATTENTION_DETERMINISTIC": setting} if setting else {})
    attention.select_kernel(types.SimpleNamespace(__module__=module))
    assert os.environ.get("FLASH_ATTENTION_DETERMINISTIC") == want
    assert bool(warnings) == (want != "1")


def test_nccl_is_described_without_the_settings_of_a_node(monkeypatch):
    monkeypatch.setenv("NCCL_ALGO", "Ring")
    monkeypatch.setenv("NCCL_SOCKET_IFNAME", "eth1")
    assert nccl.describe() == ""
    monkeypatch.setattr(torch.distributed, "is_initialized", lambda: True)
    monkeypatch.setattr(torch.distributed, "get_backend_config", lambda: "cpu:gloo,cuda:nccl")
    monkeypatch.setattr(torch.cuda.nccl, "version", lambda: (2, 27, 3))
    assert nccl.describe() == "2.27.3 NCCL_ALGO=Ring"
