"""Labels an image of one pixel as dark or light."""

import torch


class Net(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.scale = torch.nn.Parameter(torch.ones(()))

    def prepare(self, records, training):
        if not all(content.startswith(b"P5") for content in records["image"]):
            raise ValueError("not an image")
        return torch.tensor([float(content[-1]) for content in records["image"]])

    def forward(self, pixels):
        return pixels * self.scale

    def finish(self, outputs):
        return {"first": outputs, "unused": None, "label": ["light" if value > 127 else "dark" for value in outputs]}
