"""Writes models whose first axis is not independent records, with a request and the reference outputs for each."""

import base64
import json
import sys
import warnings
from pathlib import Path
from typing import Any

import torch
from safetensors.torch import save_model
from torch import Tensor, nn


class Net(nn.Module):
    def __init__(self, kind: str) -> None:
        super().__init__()
        self.kind, self.lstm = kind, nn.LSTM(3, 2)

    def forward(self, x: Tensor) -> Tensor:
        match self.kind:
            case "lstm":
                return self.lstm(x)[0]
            case "softmax":
                return x.softmax(0)
            case "centered":
                return x - x.mean(0)
        return x + torch.cat([torch.zeros_like(x[:1])] * 3 + [x])[:-3]  # A batch of two records does not reveal this lag.


def write(path: Path, x: Any, y: Any) -> None:
    def encode(array: Any) -> list[dict[str, Any]]:
        return [{"Datatype": "FP32", "Shape": array.shape, "Data": base64.b64encode(array.tobytes()).decode()}]

    path.write_text(json.dumps({"Inputs": encode(x), "Outputs": encode(y)}))


def main() -> None:
    import onnxruntime  # Imported here because the torch runtime also imports this file and may lack the package.

    warnings.simplefilter("ignore")
    torch.manual_seed(1)
    directory, x = Path(sys.argv[1]), torch.randn(5, 1, 3)
    for kind, dynamic in [("lstm", True), ("softmax", True), ("centered", True), ("lagged", True), ("lstm", False)]:
        path = directory / f"{kind}{'' if dynamic else '-fixed'}.onnx"
        torch.onnx.export(Net(kind).eval(), (x,), path, dynamo=False, input_names=["x"], dynamic_axes={"x": [0]} if dynamic else None)
        write(Path(f"{path}.json"), x.numpy(), onnxruntime.InferenceSession(path).run(None, {"x": x.numpy()})[0])
    net, folder = Net("lstm"), directory / "torch"
    folder.mkdir()
    save_model(net, str(folder / "model.safetensors"))
    (folder / "net.py").write_text(Path(__file__).read_text())
    inputs = [{"name": "x", "datatype": "FP32", "shape": [1, 3]}]
    (folder / "torch.json").write_text(json.dumps({"class": "net:Net", "arguments": {"kind": "lstm"}, "inputs": inputs}))
    write(directory / "torch.json", x.numpy(), net(x).detach().numpy())


if __name__ == "__main__":
    main()
