"""An unchanged Trainer script."""

import torch
import transformers
from state import log, state


class Net(torch.nn.Linear):
    def forward(self, x: torch.Tensor) -> dict[str, torch.Tensor]:
        log(trainer.state.global_step + 1, 0, state(self, x))
        return {"loss": super().forward(x).square().mean()}


arguments = transformers.TrainingArguments("out", max_steps=6, use_cpu=True, report_to=[], disable_tqdm=True)
trainer = transformers.Trainer(Net(2, 1), arguments, train_dataset=[{"x": x} for x in torch.randn(32, 2)])
trainer.train()
