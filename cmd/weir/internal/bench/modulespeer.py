"""The peer of weir bench modules: ONNX Runtime with all its optimizations, on one thread and on ready tensors.

Each line of the standard input is a JSON object with a method of Peer and its arguments, and gets a line with the result.
"""

import json
import os
import sys
import time
import warnings
from pathlib import Path
from typing import Any

import modulesnets
import onnxruntime
import torch
import weir
from torch import Tensor, nn


class AfterLookups(nn.Module):
    """The probabilities that a ranking model computes from its embeddings."""

    def __init__(self, net: modulesnets.Ranker) -> None:
        super().__init__()
        self.net = net

    def forward(self, *inputs: Tensor) -> Tensor:
        return self.net.score(*inputs).sigmoid()


class Peer:
    """Holds one model at a time, with the tensors of its sample."""

    def version(self) -> str:
        return str(onnxruntime.__version__)

    def load(self, kind: str, sample: str, folder: str, output: str) -> list[float]:
        """Load the model that Weir has trained into folder, and return the last output value of each record of the sample."""
        records = json.loads(Path(sample).read_bytes())
        net = weir.load(getattr(modulesnets, kind), folder)
        with weir.records(records), torch.no_grad():
            inputs = net.look_up(weir.features(folder, records))
        return self._open(AfterLookups(net), {f"input{i}": tensor for i, tensor in enumerate(inputs)}, Path(folder), output)

    def create(self, kind: str, sample: str, folder: str, output: str) -> list[float]:
        """Write an untrained model into folder for Weir to import, and return what load does."""
        records = json.loads(Path(sample).read_bytes())
        if "image" in records[0]:
            inputs = {"image": torch.tensor([record["image"] for record in records], dtype=torch.uint8)}
        else:
            inputs = {"features": torch.tensor([[record[name] for name in sorted(record)] for record in records], dtype=torch.float32)}
        (tensor,) = inputs.values()
        torch.manual_seed(1)
        return self._open(getattr(modulesnets, kind)(tensor.shape[1]), inputs, Path(folder), output)

    def _open(self, net: nn.Module, inputs: dict[str, Tensor], folder: Path, output: str) -> list[float]:
        path, axes = folder / "model.onnx", {name: {0: "records"} for name in [*inputs, output]}
        example = tuple(tensor[:3] for tensor in inputs.values())
        # Tracing takes a fraction of the time of torch.export.
        torch.onnx.export(net.eval(), example, path, input_names=list(inputs), output_names=[output], dynamic_axes=axes, dynamo=False)
        options = onnxruntime.SessionOptions()
        options.intra_op_num_threads = options.inter_op_num_threads = 1
        options.graph_optimization_level = onnxruntime.GraphOptimizationLevel.ORT_ENABLE_ALL
        self.session = onnxruntime.InferenceSession(path, options, providers=["CPUExecutionProvider"])
        self.inputs = {name: tensor.contiguous().numpy() for name, tensor in inputs.items()}
        return self.session.run(None, self.inputs)[0][:, -1].tolist()

    def measure(self, records: int, seconds: float) -> float:
        """Return the mean CPU seconds of a call with the first records of the sample."""
        feed = {name: array[:records] for name, array in self.inputs.items()}
        self.session.run(None, feed)
        calls, end, began = 0, time.perf_counter() + seconds, time.process_time()
        while calls == 0 or time.perf_counter() < end:
            self.session.run(None, feed)
            calls += 1
        return (time.process_time() - began) / calls


def main() -> None:
    warnings.simplefilter("ignore")  # The exporter warns of every traced condition.
    torch.set_num_threads(1)
    peer = Peer()
    with os.fdopen(os.dup(1), "w") as results:
        os.dup2(2, 1)  # Libraries may print.
        for line in sys.stdin:
            call: dict[str, Any] = json.loads(line)
            print(json.dumps(getattr(peer, call["method"])(*call["arguments"] or [])), file=results, flush=True)


if __name__ == "__main__":
    main()
