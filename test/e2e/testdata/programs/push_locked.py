import numpy
import safetensors.numpy
import weir

safetensors.numpy.save_file({"layer.weight": numpy.zeros((1, 1), "f"), "layer.bias": numpy.full(1, 11, "f")}, "model.safetensors")
weir.push(".", "client", python={"requirements": ["tool"], "preinstalled": ["torch"]})
