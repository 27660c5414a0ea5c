"""Runs the Accelerate example of the guide, and checks that it resumes exactly. No cluster is needed."""

import contextlib
import os
import re
import tempfile
from pathlib import Path

import torch
import weir
from accelerate import Accelerator
from accelerate.utils import set_seed

GUIDE = Path(__file__).parents[3] / "docs" / "guides" / "distributed-scripts.md"
[example] = re.findall(r"### Accelerate\n.*?```python\n(.*?)```", GUIDE.read_text("utf-8"), re.DOTALL)
example = example.replace("% 500", "% 5")
STEPS = 17


class Killed(Exception):
    pass


def start(kill_at: int = 0) -> tuple[int, list[float]]:
    """Return the number of steps that one start of the script trains, and its weights."""
    accelerator, trained = Accelerator(cpu=not torch.cuda.is_available()), []
    set_seed(2)
    model = torch.nn.Sequential(torch.nn.Linear(3, 8), torch.nn.Dropout(0.3), torch.nn.Linear(8, 1))
    script = {"weir": weir, "accelerator": accelerator, "model": model, "optimizer": torch.optim.AdamW(model.parameters(), 0.01)}

    def batch_for(step: int) -> torch.Tensor:
        if step == kill_at:
            raise Killed
        trained.append(step)
        return step + torch.randn(4, 3, device=accelerator.device)

    def train(batch: torch.Tensor) -> None:
        script["optimizer"].zero_grad()
        accelerator.backward(script["model"](batch).square().mean())
        script["optimizer"].step()

    script |= {"steps": STEPS, "train": train, "batch_for": batch_for}
    exec(example, script)
    return len(trained), torch.nn.utils.parameters_to_vector(model.parameters()).tolist()


def run(*kills: int) -> tuple[int, list[float]]:
    with tempfile.TemporaryDirectory() as directory:
        os.chdir(directory)
        for step in kills:
            with contextlib.suppress(Killed):
                start(step)
        result = start()
        os.chdir(GUIDE.parent)
        return result


steps, want = run()
assert steps == STEPS
assert run(3, 8, 13) == (STEPS - 10, want)
