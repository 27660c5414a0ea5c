"""The search for a script's model among the files that it outputs."""

import math
from pathlib import Path

import pytest
import torch
from weir.reproducible import modelfiles


class Training:
    """A model after each of three steps."""

    def __init__(self):
        torch.manual_seed(0)
        net = torch.nn.Sequential(torch.nn.Linear(64, 64), torch.nn.Linear(64, 1))
        self.optimizer = torch.optim.Adam(net.parameters())
        self.states, self.known = [], []
        for _ in range(3):
            net(torch.randn(64)).backward()
            self.optimizer.step()
            self.states.append({name: value.clone() for name, value in net.state_dict().items()})
            self.known.append(modelfiles.of_optimizer(self.optimizer))

    def find(self, directory, files, output="."):
        (model,) = self.find_all(directory, files, output)
        return model

    def find_all(self, directory, files, output="."):
        for name, content in files.items():
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            torch.save(content, directory / name)
        return modelfiles.find_saved(directory, [output], self.known)


def test_a_model_hides_its_checkpoints(tmp_path):
    training = Training()
    files = {"model.pt": training.states[1], "optimizer.pt": training.optimizer.state_dict(), "checkpoint-3/model.pt": training.states[2]}
    assert training.find(tmp_path, files).matches == {training.known[1]}


def test_equal_models_count_once(tmp_path):
    training = Training()
    files = {"best.pt": training.states[0], "copy.pt": training.states[0], "last.pt": training.states[2]}
    assert [model.matches for model in training.find_all(tmp_path, files)] == [{training.known[0]}, {training.known[2]}]
    assert training.find(tmp_path, {}, "best.*").matches == {training.known[0]}


@pytest.mark.parametrize(
    ("states", "selected"),
    [
        ({"best.pt": 0, "epoch-1.pt": 0, "epoch-2.pt": 1, "last.pt": 2}, "best.pt"),
        ({"epoch=1.ckpt": 0, "last.ckpt": 2}, "epoch=1.ckpt"),
        ({"best/model.pt": 0, "final/model.pt": 2}, "best/model.pt"),
        ({"epoch-1.pt": 0, "epoch-2.pt": 1, "last.pt": 1}, None),
        ({"best_loss.pt": 0, "best_accuracy.pt": 1}, None),
    ],
)
def test_names_select_among_several_models(tmp_path, states, selected):
    training = Training()
    model = modelfiles.select(training.find_all(tmp_path, {name: training.states[i] for name, i in states.items()}))
    assert (model and model.name) == selected


def test_shards_form_one_model(tmp_path):
    training = Training()
    files = {f"out/model-0000{i + 1}-of-00004.bin": dict([item]) for i, item in enumerate(training.states[0].items())}
    assert training.find(tmp_path, files, "out").matches == {training.known[0]}


def test_converted_and_diverged_weights_match_nothing(tmp_path):
    training = Training()
    halved = training.find(tmp_path, {"model": {name: value.half() for name, value in training.states[0].items()}}, "model")
    assert (halved.matches, halved.has_nan) == (set(), False)
    assert training.find(tmp_path, {"model": {name: value * math.nan for name, value in training.states[0].items()}}, "model").has_nan


class Touch:
    def __init__(self, path):
        self.path = path

    def __reduce__(self):
        return Path.touch, (self.path,)


def test_pickled_code_does_not_run(tmp_path):
    training = Training()
    assert not training.find_all(tmp_path, {"model.pt": [Touch(tmp_path / "touched"), training.states[0]]})
    assert not (tmp_path / "touched").exists()
