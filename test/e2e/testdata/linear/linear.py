"""Trains a module of one Linear, and deploys it as the model "linear"."""

import pandas
import torch
import weir


class Net(torch.nn.Linear):
    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__(inputs, outputs)


if __name__ == "__main__":
    table = pandas.DataFrame({"x": i / 7, "y": i / 3 + i % 5} for i in range(200))
    weir.train(Net, table, label="y", epochs=1, deploy="linear").wait()
