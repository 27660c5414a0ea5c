"""Image classifiers. An input is the content of a file, and is never taken for a path or a URL."""

from __future__ import annotations

import io
from pathlib import Path
from typing import Any

import torch
import transformers

from weir._task import messages
from weir.runtime import Array, Refusal, saved
from weir.runtime.pretrained import loading
from weir.runtime.pretrained.head import Head, scores_of

_FORMATS = ("JPEG", "PNG", "WEBP", "GIF", "BMP", "TIFF", "PPM")  # Some others start external programs.
_MAX_PIXELS = 64_000_000
_MAX_ASPECT_RATIO = 100  # A processor scales the short side to a fixed size.


class Classifier:
    def __init__(self, directory: Path, settings: dict[str, str]) -> None:
        if not any(directory.glob("*processor_config.json")):
            raise ValueError("the directory has no image processor; call its save_pretrained with the same directory")
        auto_class: Any = transformers.AutoImageProcessor
        self._processor = auto_class.from_pretrained(directory, **loading.LOCAL)
        self._model = loading.load_model(transformers.AutoModelForImageClassification, directory)
        self._head = Head(self._model.config)
        self._directory = directory
        self._report = saved.Report(settings)
        self._report.notes += self._head.notes

    def describe(self) -> messages.LoadResponse:
        description = self._head.describe()
        description["inputs"] = [{"name": "image", "datatype": "BYTES", "kind": "file"}]
        description["settings"] = {"processor": type(self._processor).__name__}
        if not self._report.is_registered:
            results = self._library_results()
            description["verification"] = {"records": [{"inputs": [s], "prediction": scores_of(result)} for s, result in results.items()]}
        return self._report.add_to(description)

    def _library_results(self) -> dict[str, Any]:
        pipeline = loading.pipeline(loading.Task.IMAGE_CLASSIFICATION, self._directory)
        try:
            return {s: pipeline(_decode(s.encode(), 1), top_k=len(self._head.labels)) for s in (_sample(12, 9), _sample(7, 16))}
        except (RuntimeError, ValueError) as error:
            if getattr(self._processor, "do_resize", True):
                raise
            raise loading.Unsupported(f"the image processor sets do_resize=false, but the model needs a fixed size ({error})") from None

    def run(self, inputs: list[Array]) -> list[Array]:
        """Classify the images one at a time, which is about as fast on a CPU, and needs no common size."""
        images = (_decode(content, number) for number, content in enumerate(inputs[0], 1))
        logits = [self._model(**self._processor(images=image, return_tensors="pt")).logits for image in images]
        return self._head.outputs(torch.cat(logits))


def _decode(content: bytes, number: int) -> Any:
    from PIL import Image, ImageOps  # Text models do not need Pillow.

    try:
        image = Image.open(io.BytesIO(content), formats=_FORMATS)
        if image.width * image.height <= _MAX_PIXELS and max(image.size) <= _MAX_ASPECT_RATIO * min(image.size):
            return ImageOps.exif_transpose(image).convert("RGB")
    except Image.DecompressionBombError:
        pass
    except (OSError, SyntaxError, ValueError):
        raise Refusal(f"image {number} cannot be decoded; send the content of a file in one of {', '.join(_FORMATS)}") from None
    raise Refusal(f"image {number} exceeds {_MAX_PIXELS:,} pixels or an aspect ratio of {_MAX_ASPECT_RATIO}; scale or crop it")


def _sample(width: int, height: int) -> str:
    """Return an image in the plain PPM format, which fits into a JSON string."""
    return f"P3 {width} {height} 255 " + " ".join(str(i * i % 251) for i in range(3 * width * height)) + "\n"
