"""An image classifier: a pretrained ResNet whose last block and a new head are trained."""

import io
import random
from typing import Any

import numpy as np
import torch
from PIL import Image, ImageOps
from transformers import AutoModelForImageClassification

# The channel statistics of ImageNet, on which the network was pretrained.
MEAN, DEVIATION = torch.tensor([0.485, 0.456, 0.406]), torch.tensor([0.229, 0.224, 0.225])


class Classifier(torch.nn.Module):
    def __init__(self, outputs: int, pretrained: str, size: int = 96) -> None:
        super().__init__()
        self.size = size
        self.network = AutoModelForImageClassification.from_pretrained(pretrained, num_labels=outputs, ignore_mismatched_sizes=True)
        self.network.resnet.requires_grad_(False)
        self.network.resnet.encoder.stages[-1].layers[-1].requires_grad_(True)

    def prepare(self, records: dict[str, Any], training: bool) -> torch.Tensor:
        pixels = []
        for content in records["image"]:
            image = ImageOps.fit(Image.open(io.BytesIO(content)).convert("RGB"), (self.size, self.size))
            if training and random.random() < 0.5:  # Weir seeds the generator, so a fault does not change the result.
                image = ImageOps.mirror(image)
            pixels.append(torch.from_numpy(np.array(image)))
        return ((torch.stack(pixels) / 255 - MEAN) / DEVIATION).permute(0, 3, 1, 2)

    def forward(self, pixels: torch.Tensor) -> Any:
        return self.network(pixel_values=pixels)

    def finish(self, outputs: Any) -> torch.Tensor:
        return outputs.logits
