import base64
import json
import sys

import numpy
import onnxruntime

for s in json.load(sys.stdin):
    inputs = {"features": numpy.array(s["Features"], "float32").reshape(len(s["Cities"]), -1), "city": numpy.array(s["Cities"], object)}
    outputs = onnxruntime.InferenceSession(base64.b64decode(s["ONNX"])).run(None, inputs)[-1]
    print(json.dumps(outputs.reshape(len(s["Cities"]), -1)[:, -1].tolist()))
