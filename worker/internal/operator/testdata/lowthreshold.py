"""Write lowthreshold.onnx, a classifier whose label is not always its most probable class, as with FixedThresholdClassifier."""

from pathlib import Path

import onnx

TEXT = """
<ir_version: 8, opset_import: ["" : 17, "ai.onnx.ml" : 1]>
lowthreshold (float[N, 4] X) => (int64[N] label, float[N, 2] probabilities)
<float[2] shift = {0, 0.8}>
{
    likeliest, probabilities = ai.onnx.ml.LinearClassifier<
        classlabels_ints = [0, 1], coefficients = [-1.0, 0.0, 0.0, 0.0, 1.0, 0.0, 0.0, 0.0], intercepts = [0.0, 0.0],
        post_transform = "SOFTMAX"
    >(X)
    shifted = Add(probabilities, shift)
    label = ArgMax<axis = 1, keepdims = 0>(shifted)
}
"""

onnx.save(onnx.parser.parse_model(TEXT), Path(__file__).with_suffix(".onnx"))
