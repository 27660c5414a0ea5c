"""Choose the model for a directory, and serve it."""

from __future__ import annotations

import os
from pathlib import Path

from weir.runtime import Model, serve


def load(directory: Path, settings: dict[str, str]) -> Model:
    """Load a model. `settings` is what it described when it was registered, and is empty at registration."""
    os.environ.update(HF_HUB_OFFLINE="1", HF_HUB_DISABLE_PROGRESS_BARS="1", TOKENIZERS_PARALLELISM="false")  # The imports read them.
    try:
        import torch

        from weir.runtime.pretrained import images, loading, text
    except ModuleNotFoundError as error:
        raise ImportError(f"{error}; install torch and transformers, set WEIR_PYTHON, or push the model with --requirements") from None

    torch.set_num_threads(int(os.environ.get("WEIR_THREADS", "1")))
    torch.set_grad_enabled(False)
    task = loading.task_of(directory)
    if task is loading.Task.IMAGE_CLASSIFICATION:
        return images.Classifier(directory, settings)
    return (text.Classifier if task is loading.Task.TEXT_CLASSIFICATION else text.Encoder)(directory, settings)


serve(load)
