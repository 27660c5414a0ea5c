"""The hyperparameters that a reproducible script records. test/e2e has the tests with the frameworks."""

import argparse
import dataclasses
import enum
import json
import os
import random
import subprocess
import sys
from pathlib import Path

import pytest
import weir
from weir.reproducible import agent
from weir.reproducible.parameters import redaction, values

TOKEN = "Zq81hTk2Lw90Xp44"


@pytest.fixture(autouse=True)
def journal(tmp_path, monkeypatch):
    (tmp_path / "plan.json").write_text(json.dumps({"directory": str(tmp_path / "work"), "secrets": ["UPLOAD"]}))
    monkeypatch.setenv(agent.VARIABLE, str(tmp_path))
    monkeypatch.setattr(redaction, "_withheld", set())
    agent.plan.cache_clear()
    yield
    agent.plan.cache_clear()


def test_configurations_are_flattened(tmp_path):
    schedule = dataclasses.make_dataclass("Schedule", ["kind", "warmup"])(enum.Enum("Kind", "COSINE").COSINE, 10)
    cycle = {"model": object(), "unset": None}
    cycle["self"] = cycle
    configuration = {
        "optimizer": argparse.Namespace(betas=(0.9, 0.99), schedule=schedule),
        "layers": [{"units": 8}],
        "limit": float("inf"),
        "out": tmp_path.resolve() / "work" / "out",
        "cycle": cycle,
    }
    assert values.flatten(configuration) == {
        "optimizer.betas": [0.9, 0.99],
        "optimizer.schedule.kind": "COSINE",
        "optimizer.schedule.warmup": 10,
        "layers.0.units": 8,
        "limit": "inf",
        "out": "out",
    }


@pytest.mark.parametrize(
    "ordinary",
    [
        {"eos_token": "</s>"},
        {"max_new_tokens": 64},
        {"use_auth_token": True},
        {"text_key": "content"},
        {"tokenizer": "bert-base-uncased"},
        {"revision": "0123456789abcdef0123456789abcdef01234567"},
        {"root": "${oc.env:DATA}/train"},
        {"data": "s3://bucket/train.csv"},
    ],
)
def test_ordinary_values_are_kept(ordinary):
    assert values.flatten(ordinary) == ordinary


def test_credential_is_recorded_nowhere(monkeypatch):
    sources = [
        *({name: TOKEN} for name in ("token", "hub_token", "apiKey", "wandb_key", "db-password", "AWS_SECRET_ACCESS_KEY", "key")),
        {"auth": {"user": [TOKEN]}},
        "UPLOAD",
        "HF_TOKEN",
    ]
    copies = [TOKEN, f"Basic {TOKEN}", [1, TOKEN], {TOKEN: 1}, Path("/", TOKEN), [{"value": TOKEN}]]
    for seed in range(200):
        draw = random.Random(seed)
        redaction._withheld.clear()
        parts = [{"copy": draw.choice(copies)}, {"lr": 0.1}]
        with monkeypatch.context() as patch:
            if isinstance(source := draw.choice(sources), str):
                patch.setenv(source, TOKEN)
            else:
                parts.append({"section": source} if draw.random() < 0.5 else source)
            draw.shuffle(parts)
            recorded = values.flatten({name: value for part in parts for name, value in part.items()})
        assert TOKEN not in json.dumps(recorded) and recorded["lr"] == 0.1, (seed, parts)


@pytest.mark.parametrize(
    "text",
    [f"postgres://ada:{TOKEN}@db/x", f"https://{TOKEN}@git.test/x", f"https://a.test/x?sig={TOKEN}", f"hf_{TOKEN * 2}", f"Pwd={TOKEN};"],
)
def test_credential_is_recognized_without_a_name(text):
    assert TOKEN not in json.dumps(values.flatten({"source": text}))


def test_only_the_arguments_of_the_script_on_rank_0_are_recorded(tmp_path):
    parse = "import argparse; p = argparse.ArgumentParser(); p.add_argument('--{}', default=1); p.parse_args([])\n"
    (tmp_path / "site-packages").mkdir()
    (tmp_path / "site-packages" / "library.py").write_text(parse.format("verbosity"))
    (tmp_path / "train.py").write_text("import library\n" + parse.format("epochs"))
    package = Path(weir.__file__).parent
    path = os.pathsep.join(map(str, (package / "startup", package.parent, tmp_path / "site-packages")))
    for rank in "0", "1":
        subprocess.run([sys.executable, tmp_path / "train.py"], env={**os.environ, "PYTHONPATH": path, "RANK": rank}, check=True)
    assert (tmp_path / "parameters").read_text() == '{"name":"epochs","value":1,"default":false}\n'
