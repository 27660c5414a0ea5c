"""Scripts that Weir cannot save or restore, each with its only warning. It runs on restarts.py's harness."""

import os
import sys
import tempfile
from pathlib import Path
from unittest import mock

import restarts
from weir.reproducible import startup

ROOT = tempfile.TemporaryDirectory()
restarts.prepare(Path(ROOT.name))
startup.install()
Path(ROOT.name, "site-packages").mkdir()
Path(ROOT.name, "site-packages", "kit.py").write_text("def fit(optimizer):\n    for _ in range(24):\n        optimizer.step()")
sys.path.append(f"{ROOT.name}/site-packages")

import kit  # noqa: E402
import torch  # noqa: E402
import weir  # noqa: E402
from weir.reproducible import watchdog  # noqa: E402
from weir.reproducible.saver import graph  # noqa: E402

torch.set_num_threads(1)
torch.optim.SGD([torch.zeros(1)], 1)  # imports much of PyTorch, once for all starts
watchdog.has_optimizer = False


def build():
    model = torch.nn.Sequential(torch.nn.Linear(2, 2))
    return model, torch.optim.Adam(model.parameters())


def take_steps(model, optimizer, steps):
    for _ in steps:
        model(torch.ones(2)).sum().backward()
        optimizer.step()


def in_a_library():
    kit.fit(build()[1])


def without_a_resumable_loop():
    take_steps(*build(), range(4))


def with_only_epochs():
    model, optimizer = build()
    for _ in weir.checkpoint().epochs(1):
        take_steps(model, optimizer, range(24))


def without_an_optimizer():
    for _ in range(4):
        torch.ones(1, requires_grad=True).backward()


class Sealed(torch.Tensor):
    def __reduce_ex__(self, protocol):
        return torch.zeros, (1,)


def with_state_that_does_not_survive():
    model, optimizer = build()
    for _ in weir.checkpoint().steps(8):
        take_steps(model, optimizer, range(1))
        optimizer.state[model[0].bias]["extra"] = torch.ones(1).as_subclass(Sealed)


def shorter_than_an_interval():
    take_steps(*build(), range(3))


def with_its_own_checkpoints():
    weir.checkpoint().last_commit()
    take_steps(*build(), range(24))


def with_a_saver_that_copies_layers():
    model, optimizer = build()
    with mock.patch.multiple(graph, _MAX_ITEMS=0, _holds_weights=lambda _: False):
        take_steps(model, optimizer, weir.checkpoint().steps(8))


def primed():
    model, optimizer = build()
    for parameter in model.parameters():
        parameter.grad = torch.zeros_like(parameter)
    Path(os.environ["WEIR_JOURNAL"], "0.step").write_text("21")  # the agent's response to the first step
    optimizer.step()
    take_steps(model, optimizer, range(2))


WARNINGS = {
    in_a_library: "costs all steps: the loop is in the library kit, called at unsaved.py:",
    without_a_resumable_loop: "is not in a loop of weir.checkpoint(); iterate",
    with_only_epochs: "none has ended; also iterate over the batches",
    without_an_optimizer: "has not stepped an optimizer; update",
    with_state_that_does_not_survive: "Adam has state of the kind Sealed, which a restart could not restore",
    shorter_than_an_interval: "",
    with_its_own_checkpoints: "",
}

with ROOT:
    for script, warning in WARNINGS.items():
        _, _, warnings = restarts.run(script, Path(ROOT.name, script.__name__), "4", [])
        assert warning in warnings and warnings.count("\n") == bool(warning), f"{script.__name__}: {warnings}"

    root = Path(ROOT.name, "copies")
    os.environ["WEIR_CHECKPOINTS"] = str(root / "checkpoints")
    restarts.start(with_a_saver_that_copies_layers, root / "killed", 6)
    code, (entry,) = restarts.launch(with_a_saver_that_copies_layers, root / "resumed")
    assert code == 1 and entry["restore"]["unusable"] and "no longer holds the parameters" in entry["restore"]["lost"][0], entry

    os.environ["WEIR_CHECKPOINT_EVERY"] = "never"
    _, entries = restarts.launch(primed, Path(ROOT.name, "primed"), locate=True)
    assert [entry["step"] for entry in entries] == [0, 21, 22], entries
