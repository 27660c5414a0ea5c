"""Check a fine-tuned model: python finetuned.py DEPLOYMENT COLUMN MODEL_DIRECTORY OTHER_MODEL_DIRECTORY RECORD...

Run it in the directory of model.py. The two models must have the same state_dict, and the deployment must predict what
PyTorch does.
"""

import sys
from pathlib import Path

import torch
import weir

sys.path.insert(0, "")
from model import Classifier  # noqa: E402

deployment, column, first, second, *values = sys.argv[1:]
records = [Path(value).read_bytes() for value in values] if column == "image" else values
net, other = weir.load(Classifier, first), weir.load(Classifier, second)
torch.testing.assert_close(net.state_dict(), other.state_dict(), rtol=0, atol=0)
with torch.no_grad():
    prepared = net.prepare({column: records}, False)
    outputs = net(prepared) if isinstance(prepared, torch.Tensor) else net(**prepared)
    local = (net.finish(outputs) if hasattr(net, "finish") else outputs).softmax(1)
answer = weir.predict(deployment, records)
torch.testing.assert_close(torch.tensor(answer["probabilities"]), local, rtol=0, atol=1e-5)
print(*answer["label"])
