import math
import random
from pathlib import Path

import numpy as np
import pytest
import torch
import weir
from safetensors.torch import load_file


def same(a, b):
    assert isinstance(b, dict) if isinstance(a, dict) else type(a) is type(b), (type(a), type(b))
    if isinstance(a, dict):
        return list(a) == list(b) and all(same(a[k], b[k]) for k in a)
    if isinstance(a, (list, tuple)):
        return len(a) == len(b) and all(map(same, a, b))
    if isinstance(a, torch.Tensor):
        return a.dtype == b.dtype and torch.equal(a, b)
    return np.array_equal(a, b) and getattr(a, "shape", 0) == getattr(b, "shape", 0)


def test_checkpoint_round_trips(tmp_path_factory, monkeypatch):
    """A saved state loads unchanged, and the safetensors package can read the file."""
    monkeypatch.setenv("WEIR_CHECKPOINTS", str(tmp_path_factory.mktemp("checkpoints")))
    torch.manual_seed(1)
    net = torch.nn.Sequential(torch.nn.Linear(3, 2), torch.nn.BatchNorm1d(2)).bfloat16()
    optimizer = torch.optim.Adam(net.parameters(), fused=False)
    net(torch.ones(4, 3, dtype=torch.bfloat16)).sum().backward()
    optimizer.step()
    state = {
        "net": net.state_dict(),
        "optimizer": optimizer.state_dict(),
        "random": random.getstate(),
        "torch": torch.get_rng_state(),
        "numpy": np.random.default_rng(1).bit_generator.state,
        "best": math.inf,
        "note": "é",
        "nothing": None,
        "raw": b"\x00\xff",
        "arrays": [np.arange(6, dtype=">i2").reshape(2, 3), np.float32(0.1), np.zeros((0, 4)), np.array([True])],
        "$odd": (1, [2.5]),
        7: {8: 9},
    }

    checkpoint = weir.checkpoint()
    (checkpoint.folder / "gone").symlink_to("nowhere")  # simulates an entry that is deleted after it was listed
    assert checkpoint.load("nothing yet") == "nothing yet"
    checkpoint.save({"step": 1})
    checkpoint.save(state)
    found = weir.checkpoint().load()
    assert same(state, found)
    net.load_state_dict(found["net"])
    optimizer.load_state_dict(found["optimizer"])
    found["arrays"][0][0, 0] = 5  # Loaded arrays are writable.
    newest = max(checkpoint.folder.glob("*.safetensors"))
    assert torch.equal(load_file(newest)["net.0.weight"], net.state_dict()["0.weight"])

    checkpoint.save({"step": 3}, every=60)
    assert "net" in checkpoint.load(), "save ignored the minimum interval"
    Path("model.txt").write_text("mine")
    for number in range(3, 6):  # simulates the leftovers of interrupted saves
        (checkpoint.folder / f".{number:012d}").mkdir()
    checkpoint.save(Path("model.txt"))
    assert checkpoint.load().read_text() == "mine" and checkpoint.load().name == "model.txt"
    with pytest.raises(TypeError, match="a.0 has the unsupported type Sequential"):
        checkpoint.save({"a": [net]})
