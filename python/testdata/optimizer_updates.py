import json
import sys

import numpy as np
from weir._task.optimizers import Optimizer

found = []
for spec in json.loads(sys.argv[1]):
    optimizer, w = Optimizer(spec, 20), np.array([0.5, -1, 0, 2, 0.01], np.float32)
    for step in range(20):
        optimizer.update(step + 1, w, w - np.sin(np.arange(step * 5, step * 5 + 5)).astype(np.float32))
    found.append(w.tolist())
print(json.dumps(found))
