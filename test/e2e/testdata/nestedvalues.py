"""Check that lists and objects reach prepare on every path."""

import json
import re
import subprocess
import sys
import urllib.request
from pathlib import Path

import pandas
import polars
import torch
import weir
import weir._client.nested

MODULE = """
import torch

TURNS = [{"role": "user", "content": 'a|b, "é"\\r\\n'}, {"role": "assistant", "content": None}]
VALUES = [TURNS, [], None, "12", {"a": [1, 2.5]}, ["a|b"]]

class Net(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.table = torch.nn.Embedding(len(VALUES), 2)

    def prepare(self, records, training):
        indexes = [VALUES.index(value) for value in records["chat"]]  # Any other value fails.
        for value in records["chat"]:
            if isinstance(value, list):
                value.append("A later call must not see this.")
        return torch.tensor(indexes)

    def forward(self, indexes):
        return self.table(indexes)
"""
WORKFLOW = """
apiVersion: weir/v1
kind: Workflow
name: nested
inputs: {data: {type: file}, other: {type: file}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: topic, text: [chat], validation: 0.2}}
  train:
    operator: train
    with:
      data: ${steps.split.train}
      validation: ${steps.split.validation}
      model: {class: "net:Net"}
      optimizer: {name: adam, learning_rate: 0.01}
      batch: 8
      replicas: 1
      epochs: 1
  evaluate: {operator: evaluate, with: {data: "${inputs.other}", model: "${steps.train.model}"}}
  predict: {operator: predict, with: {data: "${inputs.other}", model: "${steps.train.model}"}}
  export: {operator: export, with: {model: "${steps.train.model}", name: nested}}
"""
Path("code").mkdir()
Path("code/net.py").write_text(MODULE, "utf-8")
Path("code/nested.yaml").write_text(WORKFLOW)
sys.path.insert(0, "code")
from net import VALUES, Net  # noqa: E402


def cli(*arguments):
    return subprocess.run(["weir", *arguments], stdout=subprocess.PIPE, text=True, check=True).stdout


def check(got, want):
    torch.testing.assert_close(list(got), want, rtol=0, atol=1e-5)


records = [{"chat": value, "topic": "ab"[i % 2]} for i, value in enumerate(VALUES)]
Path("data.jsonl").write_text("\n".join(map(json.dumps, records * 8)))
pandas.DataFrame(records[:3]).to_parquet("other.parquet")  # These have one type.
run = weir.submit("code/nested.yaml", {"data": "data.jsonl", "other": "other.parquet"}).wait(quiet=True)
cli("model", "pull", "nested", "pulled")
assert json.loads(Path("pulled/model.json").read_text())["format"] == 12
want = weir.load(Net, "pulled").table.weight.softmax(1)[:, 1].tolist()
check(run.frame("predict.table")["probability_b"], want[:3])
assert "data.jsonl" in cli("run", "records", "--at", "1")

cli("deploy", "nested")
shown = cli("model", "show", "nested")
gateway = re.search(r"(http://[^/]+)/v2/", shown)[1]
client = weir.Client(gateway)
check(client.predict("nested", records).probability("b"), want)
for record, probability in zip(records, want, strict=True):
    check(client.predict("nested", record).probability("b"), [probability])
for frame in pandas.read_parquet("other.parquet"), polars.read_parquet("other.parquet"):
    check(client.predict("nested", frame).probability("b"), want[:3])
try:
    client.predict("nested", {"chat": VALUES[0]})
    sys.exit("the turns of a conversation were sent as records")
except ValueError as error:
    assert "pass a list of records" in str(error), error

# The client writes values as a module receives them from Parquet.
noon = pandas.Timestamp("2026-05-01 12:00:00.5")
typed = [noon, noon.tz_localize("Europe/Oslo"), pandas.Series([0.1], dtype="float32").to_numpy()]
assert json.loads(weir._client.nested.encode(typed)) == ["2026-05-01 12:00:00.5", "2026-05-01T10:00:00.5Z", [0.1]]
try:
    client.predict("nested", [{"chat": [("role", "user")]}])
    sys.exit("a map was sent as a list")
except TypeError as error:
    assert "pass a dictionary" in str(error), error

request = urllib.request.Request(f"{gateway}/v2/models/nested/predict", json.dumps(records).encode(), {"Content-Type": "application/json"})
with urllib.request.urlopen(request) as response:
    check([result["probabilities"]["b"] for result in json.load(response)["results"]], want)

expected = cli("predict", "nested", *map(json.dumps, VALUES)).splitlines()
assert cli("predict", "nested", "--file", "data.jsonl").splitlines()[: len(expected)] == expected
assert cli("predict", "nested", "--file", "other.parquet").splitlines() == expected[:4]
refused = subprocess.run(["weir", "predict", "nested", "[1,"], capture_output=True, text=True, check=False)
assert "chat is not valid JSON" in refused.stderr, refused
example = next(line for line in shown.splitlines() if "weir predict" in line)
subprocess.run(example, shell=True, check=True)
