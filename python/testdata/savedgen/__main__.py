"""Check generated models on the cluster that `weir` is logged in to: python -m savedgen KIND... [--first N]."""

from __future__ import annotations

import argparse
import base64
import json
import re
import subprocess
import tempfile
import urllib.request
from collections import Counter
from pathlib import Path
from typing import Any

import numpy as np

from savedgen import models, variants

OUTPUTS = ("probabilities", "value", "scores", "embedding")
WORKFLOW = """apiVersion: weir/v1
kind: Workflow
name: saved
inputs:
  data: {type: file, default: %s}
steps:
  predict: {operator: predict, with: {model: %s@1, data: "${inputs.data}", to: predictions.jsonl}}
"""


def weir(*arguments: object, succeeds: bool = True) -> subprocess.CompletedProcess[str]:
    result = subprocess.run(["weir", *map(str, arguments)], capture_output=True, text=True, check=False)
    assert (result.returncode == 0) == succeeds, f"weir {arguments}: exit code {result.returncode}\n{result.stdout}{result.stderr}"
    return result


def numbers(value: Any) -> list[float]:
    """Return the numbers in a JSON value, in their order."""
    if isinstance(value, (dict, list)):
        return [number for part in (value.values() if isinstance(value, dict) else value) for number in numbers(part)]
    return [value] if isinstance(value, (int, float)) else []


def row_of(record: Any) -> dict[str, Any]:
    if isinstance(record, Path):
        return {"image": base64.b64encode(record.read_bytes()).decode()}
    return {"text": record} if isinstance(record, str) else dict(zip("abc", record, strict=True))


def through_rest(name: str, records: list[Any]) -> list[dict[str, Any]]:
    (url,) = set(re.findall(r"http://\S+/predict", weir("deployment", "show", name).stdout))
    request = urllib.request.Request(url, json.dumps([row_of(record) for record in records]).encode(), {"Content-Type": "application/json"})
    with urllib.request.urlopen(request) as response:
        return json.load(response)["results"]


def through_cli(name: str, records: list[Any], output: str) -> list[Any]:
    arguments = [",".join(map(str, record)) if isinstance(record, list) else record for record in records]
    printed = json.loads(weir("predict", name, "-o", "json", *arguments).stdout)
    return printed["outputs"][output] if "outputs" in printed else printed["predictions" if output == "value" else output]


def through_step(name: str, records: list[Any], directory: Path) -> list[dict[str, Any]]:
    data = "images" if isinstance(records[0], Path) else "records.jsonl"
    rows = [row_of(record) for record in records]
    (directory / "records.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    (directory / "predict.yaml").write_text(WORKFLOW % (data, name))
    weir("submit", directory / "predict.yaml", "--watch")
    weir("run", "fetch", "last", "predict.table", directory / "predictions.jsonl")
    written = map(json.loads, (directory / "predictions.jsonl").read_text().splitlines())
    return [{column: value for column, value in row.items() if column not in rows[0]} for row in written]


def compare(way: str, rows: list[Any], expected: list[list[float]]) -> None:
    np.testing.assert_allclose(np.array([numbers(row) for row in rows]), np.array(expected), rtol=0, atol=1e-5, err_msg=way, strict=True)


def check(kind: str, group: list[variants.Variant], name: str, directory: Path) -> list[str]:
    """Check one model, and return the names of the checks that ran."""
    saved = directory / "model"
    models.save(kind, group, saved)
    push: list[object] = ["model", "push", name, saved]
    if kind == "lightning":
        push[-1] = saved / variants.CHECKPOINT
        push += ["--class", "nets:" + group[0].value[0], "--code", Path(__file__).parent, "--columns", "a,b,c", "--label", "y"]
    if group[0].is_refused:
        message = weir(*push, succeeds=False).stderr
        assert group[0].key in message, message
        return ["refusals"]
    messages = weir(*push).stderr
    assert "warning" not in messages and "not verified" not in messages, messages
    records = models.records(kind, directory / "images" / "all")
    expected = models.library_predictions(kind, group, saved, records)
    weir("deploy", name)
    served = through_rest(name, records)
    (output,) = (output for output in OUTPUTS if output in served[0])
    compare("REST", [row[output] for row in served], expected)
    highest = [[max(row)] for row in expected]  # The command prints only the probability of the predicted class.
    compare("CLI", through_cli(name, records, output), highest if output == "probabilities" else expected)
    weir("deployment", "rm", name)
    compare("predict", through_step(name, records, directory), expected)
    return ["REST", "CLI", "predict"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("kinds", nargs="+", choices=variants.VARIANTS)
    parser.add_argument("--first", type=int, help="check only this many models of each kind")
    options = parser.parse_args()
    counts: Counter[str] = Counter()
    for kind in options.kinds:
        for number, group in enumerate(variants.combinations(kind)[: options.first]):
            print(f"{kind}-{number}:", *group, flush=True)
            with tempfile.TemporaryDirectory() as directory:
                counts.update(check(kind, group, f"{kind}-{number}", Path(directory)))
            counts["settings"] += len(group)
    print(dict(counts))
    assert counts["REST"], "no model was served"


main()
