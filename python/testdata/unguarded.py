"""Defines a model class in a script without a main guard, and passes invalid arguments for it."""

from weir._client import proposal
from weir._workflow import source

WIDTH = 2 * 8


class Net:
    width = WIDTH

    def __init__(self, inputs, outputs, batch, hidden=3): ...
    def forward(self, x): ...


found = source.locate(Net)
print(found.reference, found.directory, found.files["Net.py"].splitlines()[0])
for model, arguments in [
    (Net, {}),
    (Net, {"batch": 2, "hiden": 3}),
    (Net, {"batch": 2, "hidden": object()}),
    (int, {}),
    (Net(1, 2, 3), {}),
    (None, {"lable": "price"}),
]:
    try:
        proposal._code_of(model, arguments, ["batch", "label"])
    except TypeError as error:
        print(error)
