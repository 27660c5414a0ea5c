import sys

import torch
from weir.training import export
from weir.training.sample import Sample


def test_linear_module_gets_a_graph(monkeypatch):
    """The export uses private parts of PyTorch, which differ between its releases."""
    import onnxruntime  # It comes after PyTorch, for which it can load a C++ library that is too old.

    torch.manual_seed(1)
    monkeypatch.setitem(sys.modules, "onnx", None)  # The package does not depend on it.
    module = torch.nn.Linear(2, 3)
    values = module.state_dict(keep_vars=True)
    sample = Sample({"features": 2, "classes": 3, "sample": {"records": 1, "features": [1, 2], "labels": [0]}})
    session = onnxruntime.InferenceSession(export.network(module, values, sample, 3))

    module.reset_parameters()  # The graph must work for other parameters and another batch size.
    features = torch.randn(5, 2)
    inputs = {name: tensor.detach().numpy() for name, tensor in {"features": features, **values}.items()}
    torch.testing.assert_close(torch.from_numpy(session.run(None, inputs)[0]), module(features))
