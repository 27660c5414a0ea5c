from pathlib import Path

import numpy
from safetensors.numpy import save_file

save_file({"weight": numpy.ones((1, 3), "float32"), "bias": numpy.zeros(1, "float32")}, Path(__file__).with_name("model.safetensors"))
