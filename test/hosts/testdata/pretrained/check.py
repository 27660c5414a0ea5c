"""Convert a pulled model as the example does, and check that it is tied and has learned: check.py PULLED PRETRAINED."""

import csv
import runpy
import sys
from pathlib import Path

import torch

from model import LanguageModel

HERE = Path(__file__).parent
pulled, pretrained = sys.argv[1:]
sys.argv[1:] = [pulled, "converted"]
runpy.run_path(str(HERE / "to_hugging_face.py"))
orders = list(csv.DictReader((HERE / "orders.csv").read_text().splitlines()))[:4]


@torch.no_grad()
def loss(name):
    module = LanguageModel(name)  # It calls from_pretrained.
    assert module.network.lm_head.weight is module.network.get_input_embeddings().weight, f"{name} is not tied"
    return module.network(**module.prepare({key: [order[key] for order in orders] for key in orders[0]}, False)).loss.item()


before, after = loss(pretrained), loss("converted")
print(f"the loss was {before:.4f}, and is {after:.4f}")
assert after < before
