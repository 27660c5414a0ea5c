"""Reads a model, prediction tables and training curves that Weir wrote, with third-party libraries."""

import random
import subprocess
import sys

import numpy
import onnxruntime
import pandas
import pyarrow.parquet
import safetensors.numpy
import weir
from tensorboard.backend.event_processing.event_multiplexer import EventMultiplexer

WEIR = sys.argv[1]
PREDICT = """apiVersion: weir/v1
kind: Workflow
name: read
inputs: {data: {type: file}}
steps:
  columns: {operator: predict, with: {data: "${inputs.data}", model: read@latest, to: table.parquet}}
  lines: {operator: predict, with: {data: "${inputs.data}", model: read@latest, to: table.csv.gz}}
"""

random.seed(1)
table = pandas.DataFrame({"a": [random.random() for _ in range(500)], "b": [random.gauss(0, 1) for _ in range(500)]})
table["sum"] = 3 * table.a + table.b
trained = weir.train(table, label="sum", epochs=3, deploy="read").wait(quiet=True)
served = numpy.array(weir.predict("read", table)["prediction"])

run = weir.submit(PREDICT, data=table).wait(quiet=True)
parquet = pyarrow.parquet.read_table(run.save("columns.table"))
print("pyarrow", parquet.column_names, numpy.allclose(parquet["prediction"], served, rtol=1e-6))
print("pandas", run.frame("lines.table").prediction.round(5).equals(pandas.Series(served).round(5)))

subprocess.run([WEIR, "model", "pull", "read", "model", "--format", "onnx"], check=True, stdout=subprocess.DEVNULL)
output = onnxruntime.InferenceSession("model/model.onnx").run(None, {"features": table[["a", "b"]].to_numpy(numpy.float32)})[0]
print("onnxruntime", numpy.allclose(output.ravel(), served, rtol=1e-4, atol=1e-5))  # The summation order differs.
weights = safetensors.numpy.load_file("model/weights.safetensors")
print("safetensors", sum(tensor.size for tensor in weights.values()) > 100)

loss = trained.metrics().loss
subprocess.run([WEIR, "run", "tensorboard", str(trained.number), "--dir", "logs"], check=True, stdout=subprocess.DEVNULL)
trained.tensorboard("same")
curves = []
for directory in ("logs", "same"):
    runs = EventMultiplexer().AddRunsFromDirectory(directory)
    runs.Reload()
    curves.append([(event.step, event.value) for event in runs.Scalars(f"read-{trained.number}/train", "loss")])
print("tensorboard", curves[0] == curves[1] and numpy.allclose([value for _, value in curves[0]], loss.dropna(), rtol=1e-6))
