import os
import sys

import torch

assert os.environ["DEPTH"] == "7" and sys.warnoptions == ["ignore:marker"]


class Net(torch.nn.Linear):
    def __init__(self, inputs, outputs):
        super().__init__(inputs, outputs)
