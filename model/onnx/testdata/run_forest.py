import json
import sys

import numpy
import onnxruntime

r = json.loads(sys.argv[2])
inputs = {"features": numpy.array(r["Features"], "float32").reshape(-1, 2), "city": numpy.array(r["Cities"], object)}
print(json.dumps(onnxruntime.InferenceSession(sys.argv[1]).run(None, inputs)[-1].ravel().tolist()))
