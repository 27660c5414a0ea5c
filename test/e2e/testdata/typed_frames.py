"""Trains on a data frame with a categorical column of numbers, a duration, an id and one extreme value."""

import functools
import json
import subprocess
import sys
import warnings
from pathlib import Path

import numpy
import onnxruntime
import pandas
import polars
import weir
from weir import frames

RECORDS, TRAINED = 1000, 800
rng = numpy.random.default_rng(7)
depot, hours, load = rng.integers(500, 520, RECORDS), rng.integers(0, 90, RECORDS), rng.uniform(10, 40, RECORDS)
cost = rng.normal(0, 10, 520)[depot] + hours / 4 + load + rng.normal(size=RECORDS)
load[3] = 7777777
table = pandas.DataFrame(
    {
        "ticket": [f"t{i}" for i in range(RECORDS)],
        "depot": pandas.Categorical(depot),
        "delay": pandas.to_timedelta(hours, unit="h"),
        "load": load,
        "cost": cost,
    }
)
same = polars.from_pandas(table.astype({"depot": str})).with_columns(polars.col("depot").cast(polars.Categorical))

with warnings.catch_warnings(record=True) as caught:
    warnings.simplefilter("always")
    run = weir.train(table, label="cost", name="depots", settings={"split.hold_out": "last"}).wait(quiet=True)
messages = [str(warning.message) for warning in caught]
assert any(message.startswith("column ticket: ignored.") for message in messages), messages
assert any(message.startswith("column load: 7777777 ") for message in messages), messages
assert run["evaluate.rmse"] < 2, run["evaluate.rmse"]  # The noise has a standard deviation of 1, and the label of about 14.

weir.deploy(run, "depots")  # This is the evaluated model, whereas the argument deploy would refit it.
records = table.drop(columns=["ticket", "cost"])
served = numpy.array(weir.predict("depots", records)["prediction"])
assert numpy.isclose(numpy.sqrt(numpy.mean((served - cost)[TRAINED:] ** 2)), run["evaluate.rmse"], rtol=1e-3)
assert numpy.array_equal(weir.predict("depots", same.lazy().drop("ticket", "cost"))["prediction"], served)

for form in ([], ["--format", "onnx"]):
    subprocess.run([sys.argv[1], "model", "pull", "depots", f"model{len(form)}", *form], check=True, stdout=subprocess.DEVNULL)
feature = json.loads(Path("model0/model.json").read_text("utf-8"))["schema"]["features"][1]
clipped = numpy.clip(load[:TRAINED], None, numpy.sort(load[:TRAINED])[-2])
assert numpy.allclose([feature["offset"], 1 / feature["scale"], feature["clip"][1]], [clipped.mean(), clipped.std(), clipped.max()])
inputs = {"features": numpy.stack([hours * 3600, load], 1).astype(numpy.float32), "depot": depot.astype(str).astype(object)}
assert numpy.allclose(onnxruntime.InferenceSession("model2/model.onnx").run(None, inputs)[0].ravel(), served, atol=1e-3)

warnings.simplefilter("ignore")
init = functools.partial(weir.init, settings={"train.epochs": 1})  # The setting skips the model comparison.
workflows = [init(f"{name}/depots", frame, label="cost") for name, frame in {"pandas": table, "polars": same}.items()]
assert workflows[0].read_text("utf-8") == workflows[1].read_text("utf-8")
pandas.testing.assert_frame_equal(*(pandas.read_csv(path.with_name("table.csv")) for path in workflows))
assert "predict: class #" in init("classes", table, label="depot").read_text("utf-8")

for name, indexed in {"filtered": table.sample(frac=0.5, random_state=1), "named": table.set_index("ticket")}.items():
    indexed.to_parquet(f"{name}.parquet")
    assert "label: cost\n" in init(name, f"{name}.parquet").read_text("utf-8")

ids = polars.DataFrame({"n": [1, 2, 3], "id": [2**62 + 1, None, -5], "big": [1e20, None, 0.5]})
for path, write in {"a.csv": ids.write_csv, "a.jsonl": ids.write_ndjson, "a.parquet": ids.write_parquet}.items():
    write(path)
    read = frames.read(Path(path))
    assert read["id"].dropna().tolist() == [2**62 + 1, -5] and read["big"].dtype.kind == "f", (path, read)
