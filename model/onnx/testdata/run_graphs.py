"""Run models with onnxruntime. Each line of the input has a model and its float inputs, and each of the output its result."""

import base64
import json
import sys

import numpy as np
import onnxruntime

options = onnxruntime.SessionOptions()
options.intra_op_num_threads = 1
options.log_severity_level = 3
for line in sys.stdin:
    request = json.loads(line)
    session = onnxruntime.InferenceSession(base64.b64decode(request["model"]), options)
    arrays = [np.array(values, np.float32).reshape(shape) for shape, values in request["inputs"]]
    feed = {port.name: array for port, array in zip(session.get_inputs(), arrays, strict=True)}
    print(json.dumps(session.run(None, feed)[0].ravel().tolist()))
